//! The bank link, and the reference core bank behind it.

use super::{api, cents, fixtures, start_ledger};
use kanjo_client::{ClientAuth, Limits, ServiceClient};
use kanjo_compatibility::{assert_contains, listen_when_free};
use kanjo_harness::wait;
use serde_json::json;

/// The host of the core bank, as the link's settings name it.
const HOST: &str = "127.70.2.2";

#[test]
fn the_bank_link_repeats_nothing_and_completes_its_open_request() {
    for mut fixture in fixtures() {
        let _reservation = listen_when_free(&format!("{HOST}:8400"));
        let _node = start_ledger(&mut fixture, "");
        let core = fixture.serve(&format!("bank core serve --data core --listen {HOST}:8510"));
        let link = fixture.serve("bank serve --data link --listen 127.0.0.1:0");
        let client =
            ServiceClient::new(api(&link), Limits::default(), &ClientAuth::default()).unwrap();
        wait("the link is ready", || client.get("/health/ready").is_ok());
        fixture.set_env("KANJO_CORE", api(&core));
        fixture.set_env("KANJO_BANK", api(&link));
        fixture.assert_recorded_commands("bank");
        let bank = |person: &str, words: &str| {
            fixture.cli(&format!("bank {words} --api-key-file keys/{person}.key"))
        };

        let before = cents(&fixture, "acme", "DUSD");
        let repeated = json!({ "state": "completed", "replayed": true });
        for words in
            ["issue 8000 --idempotency-key issue-1", "import payment.xml --idempotency-key file-1"]
        {
            assert_contains(&bank("maker", words), &repeated, words);
        }
        let open = bank("maker", "list --open")["requests"][0]["id"].take();
        let approved = bank("checker", &format!("approve {} --wait 90s", open.as_str().unwrap()));
        assert_eq!(approved["state"], "completed");
        assert_eq!(cents(&fixture, "acme", "DUSD"), before + 2_000_000);
        let report =
            json!({ "balanced": true, "supply": "27500.00", "control_account": "27500.00" });
        assert_contains(&bank("ops", "reconcile"), &report, "the reconciliation");
        fixture.cli("bank audit --data link");
    }
}
