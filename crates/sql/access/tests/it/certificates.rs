//! The certificates that PostgreSQL's manual has users make. OpenSSL made those in `tests/cases`,
//! for `localhost`, and both have the key `server.key`.

use kanjo_access::client::ClientTls;
use pgwire::tokio::tokio_rustls::{TlsAcceptor, rustls};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::io::DuplexStream;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect as _};

fn case(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases").join(name)
}

/// Returns for TLS 1.2 and 1.3 whether a client gets through the handshake with a server.
async fn connects(mut tls: ClientTls, host: &str, certificate: &str, key: &[u8]) -> [bool; 2] {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let key = provider.key_provider.load_private_key(PrivateKeyDer::from_pem_slice(key).unwrap());
    let chain = vec![CertificateDer::from_pem_file(case(certificate)).unwrap()];
    let identity = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key.unwrap())));
    let mut outcomes = [false; 2];
    for (outcome, version) in outcomes.iter_mut().zip([&TLS12, &TLS13]) {
        let config = rustls::ServerConfig::builder_with_provider(provider.clone());
        let config = config.with_protocol_versions(&[version]).unwrap().with_no_client_auth();
        let acceptor = TlsAcceptor::from(Arc::new(config.with_cert_resolver(identity.clone())));
        let (near, far) = tokio::io::duplex(1 << 16);
        let connector = MakeTlsConnect::<DuplexStream>::make_tls_connect(&mut tls, host).unwrap();
        *outcome = tokio::join!(connector.connect(near), acceptor.accept(far)).0.is_ok();
    }
    outcomes
}

#[tokio::test]
async fn a_self_signed_or_old_certificate_is_accepted_as_libpq_does() {
    let key = std::fs::read(case("server.key")).unwrap();
    let (_, other_key) = kanjo_access::tls::self_signed(&["localhost".to_owned()]).unwrap();
    for [own, other] in [["self-signed.crt", "version-1.crt"], ["version-1.crt", "self-signed.crt"]]
    {
        let [pinned, wrong] = [own, other].map(|it| ClientTls::verified(&case(it)).unwrap());
        for tls in [ClientTls::unverified().unwrap(), pinned.clone()] {
            assert_eq!(connects(tls.clone(), "localhost", own, &key).await, [true; 2], "{own}");
            assert_eq!(connects(tls, "localhost", own, other_key.as_ref()).await, [false; 2]);
        }
        assert_eq!(connects(pinned, "db.example", own, &key).await, [false; 2], "{own}");
        assert_eq!(connects(wrong, "localhost", own, &key).await, [false; 2], "{own}");
    }
}
