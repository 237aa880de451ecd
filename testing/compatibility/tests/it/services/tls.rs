//! The certificates and keys of `kanjo tls` and `kanjo access certificate`.

use super::{api, assert_refused, fixtures};
use kanjo_harness::wait;
use std::fs;

const AUTH: &str = "ledgers/tls/node/auth";

#[test]
fn clients_verify_the_certificates_and_the_authority_renews_one_on_its_own_day() {
    for mut fixture in fixtures() {
        fixture.return_to_its_day();
        fs::copy(fixture.path(format!("{AUTH}/ca.crt")), fixture.path("old-ca.crt")).unwrap();
        let sql = "--sql 127.0.0.1:0 --sql-tls-cert sql-tls/sql.crt --sql-tls-key sql-tls/sql.key";
        let node = fixture.start_node("tls", sql);
        assert!(api(&node).starts_with("https://"), "{}", node.announcement);
        fixture.set_env("KANJO_NODE", api(&node));
        fixture.set_env("KANJO_SQL", node.process.sql().unwrap());
        let password = fs::read_to_string(fixture.path("passphrase")).unwrap();
        fixture.set_env("PGPASSWORD", password.trim());

        let with_key = "status --api-key-file keys/tls.key";
        let certificate = "--tls-client-cert keys/auditor.crt --tls-client-key keys/auditor.key";
        for words in [with_key.to_owned(), format!("status {certificate}")] {
            fixture.cli(&format!("{words} --tls-ca old-ca.crt"));
        }
        assert_refused(fixture.try_cli("status --tls-ca old-ca.crt"), "unauthenticated");
        assert_refused(
            fixture.try_cli(&format!("{with_key} --tls-ca sql-tls/sql.crt")),
            "certificate",
        );
        let query = |ca: &str| {
            let mut command = fixture.command(&format!("sql --user auditor --ca {ca}"));
            fixture.output_of(command.args(["--command", "SELECT 1"]))
        };
        wait("SQL is served", || query("sql-tls/sql.crt").is_ok());
        assert_refused(query("old-ca.crt"), "certificate");
        node.stop();

        let server_certificate = || fs::read(fixture.path(format!("{AUTH}/tls.crt"))).unwrap();
        let old = server_certificate();
        fixture.cli("tls init --data ledgers/tls/node --host ledger.example");
        assert_ne!(server_certificate(), old);
        let node = fixture.serve("node --data ledgers/tls/node --listen 127.0.0.1:0");
        fixture.cli(&format!("{with_key} --node {} --tls-ca old-ca.crt", api(&node)));
    }
}
