//! TLS 1.2 and 1.3 for servers and clients, with rustls on AWS-LC.
//!
//! A client certificate is recognised by its fingerprint, not by its issuer: the handshake proves
//! only that the client holds the certificate's key, and the [`Gate`](crate::Gate) looks it up like
//! an API key. So it needs no revocation list, and no authority can mint an identity.
//!
//! Certificates, keys and authorities are read again when their files change, so a renewal needs
//! no restart.

use crate::credentials::Fingerprint;
use crate::files::{Reloading, read_pem, read_private_text};
use crate::{AuthError, ClientAuth};
use kanjo_types::Hash;
use rustls::client::ResolvesClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, DigitallySignedStruct, DistinguishedName, RootCertStore};
use rustls::{ServerConfig, SignatureScheme};
use sha2::{Digest as _, Sha256};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use x509_certificate::X509Certificate;

static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));

/// The operating system's certificate authorities, which are read on first use.
static SYSTEM_ROOTS: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Arc::new(roots)
});

pub(crate) fn certificate_fingerprint(der: &[u8]) -> Fingerprint {
    Fingerprint::CertificateSha256(Hash(Sha256::digest(der).into()))
}

/// Returns the time at which a certificate expires, in milliseconds since 1970-01-01 UTC.
pub(crate) fn expires_ms(der: &[u8]) -> Option<u64> {
    let certificate = X509Certificate::from_der(der).ok()?;
    u64::try_from(certificate.validity_not_after().timestamp_millis()).ok()
}

/// Reads the certificates in a PEM file, of which there must be at least one.
pub(crate) fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, AuthError> {
    let pem = read_pem(path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| AuthError::content(path, "not a certificate in PEM"))
}

fn read_key(path: &Path) -> Result<PrivateKeyDer<'static>, AuthError> {
    let key = PrivateKeyDer::from_pem_slice(read_private_text(path)?.as_bytes());
    key.map_err(|_| AuthError::content(path, "not a private key in PEM"))
}

/// Implements the methods that both kinds of verifier have in common.
macro_rules! verify_handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            let algorithms = &PROVIDER.signature_verification_algorithms;
            verify_tls12_signature(message, certificate, signed, algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            let algorithms = &PROVIDER.signature_verification_algorithms;
            verify_tls13_signature(message, certificate, signed, algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            PROVIDER.signature_verification_algorithms.supported_schemes()
        }
    };
}

/// Asks for an optional client certificate, and checks only that the client holds its key.
#[derive(Debug)]
struct ProofOfPossession;

impl ClientCertVerifier for ProofOfPossession {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        Ok(ClientCertVerified::assertion())
    }

    verify_handshake_signatures!();
}

/// The certificate and key of a server or a client.
#[derive(Debug)]
struct Identity(Reloading<Arc<CertifiedKey>, AuthError, 2>);

impl Identity {
    fn load(certificate: PathBuf, key: PathBuf) -> Result<Arc<Self>, AuthError> {
        Ok(Arc::new(Self(Reloading::new([certificate, key], read_identity)?)))
    }
}

fn read_identity([certificate, key]: &[PathBuf; 2]) -> Result<Arc<CertifiedKey>, AuthError> {
    let identity =
        CertifiedKey::from_der(read_certificates(certificate)?, read_key(key)?, &PROVIDER);
    let mismatch = |error| format!("cannot be used with {}: {error}", key.display());
    identity.map(Arc::new).map_err(|error| AuthError::content(certificate, mismatch(error)))
}

fn read_authorities([path]: &[PathBuf; 1]) -> Result<Arc<RootCertStore>, AuthError> {
    let mut roots = RootCertStore::empty();
    let added = read_certificates(path)?.into_iter().try_for_each(|it| roots.add(it));
    added.map(|()| Arc::new(roots)).map_err(|error| AuthError::content(path, error))
}

impl ResolvesServerCert for Identity {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.current())
    }
}

impl ResolvesClientCert for Identity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.current())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// The server side of TLS.
#[derive(Debug)]
pub(crate) struct ServerTls {
    identity: Arc<Identity>,
    config: Arc<ServerConfig>,
}

impl ServerTls {
    pub(crate) fn load(certificate: PathBuf, key: PathBuf) -> Result<Self, AuthError> {
        let identity = Identity::load(certificate, key)?;
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&PROVIDER))
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(Arc::new(ProofOfPossession))
            .with_cert_resolver(identity.clone());
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Self { identity, config: Arc::new(config) })
    }

    pub(crate) fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.config)
    }

    pub(crate) fn certificate_path(&self) -> &Path {
        let [certificate, _] = self.identity.0.paths();
        certificate
    }

    pub(crate) fn refresh(&self) {
        self.identity.0.current();
    }

    pub(crate) fn expires_ms(&self) -> Option<u64> {
        expires_ms(self.identity.0.current().cert.first()?)
    }

    /// Returns whether the certificate names `host`.
    pub(crate) fn is_valid_for(&self, host: &str) -> bool {
        let identity = self.identity.0.last();
        let parsed = identity.cert.first().and_then(|it| ParsedCertificate::try_from(it).ok());
        let both = parsed.zip(ServerName::try_from(host).ok());
        both.is_some_and(|(parsed, name)| verify_server_name(&parsed, &name).is_ok())
    }
}

/// The servers that a client accepts.
#[derive(Debug)]
enum Trust {
    /// Those with a valid certificate for their name from one of these authorities.
    Authorities(Box<Reloading<Arc<RootCertStore>, AuthError, 1>>),
    /// The same, with the operating system's authorities.
    System,
    /// Only the one whose certificate is in this file at the time of the handshake.
    Pinned(PathBuf),
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let roots = match self {
            Self::Authorities(roots) => roots.current(),
            Self::System => Arc::clone(&SYSTEM_ROOTS),
            Self::Pinned(path) => {
                let is_pinned =
                    read_certificates(path).is_ok_and(|it| it.first() == Some(presented));
                let unknown = rustls::CertificateError::UnknownIssuer.into();
                return is_pinned.then(ServerCertVerified::assertion).ok_or(unknown);
            }
        };
        let parsed = ParsedCertificate::try_from(presented)?;
        let algorithms = PROVIDER.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, algorithms)?;
        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    verify_handshake_signatures!();
}

impl ClientAuth {
    /// Returns the TLS configuration of a client.
    ///
    /// # Errors
    /// Returns [`AuthError`] if a certificate or key cannot be read or used.
    pub fn tls(&self) -> Result<ClientConfig, AuthError> {
        let trust = match (&self.pinned, &self.ca) {
            (Some(path), _) => Trust::Pinned(path.clone()),
            (None, None) => Trust::System,
            (None, Some(path)) => {
                Trust::Authorities(Box::new(Reloading::new([path.clone()], read_authorities)?))
            }
        };
        let builder = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(trust));
        Ok(match &self.certificate {
            Some((certificate, key)) => {
                builder.with_client_cert_resolver(Identity::load(certificate.clone(), key.clone())?)
            }
            None => builder.with_no_client_auth(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AuthDir;
    use crate::pki::{Authority, client_certificate};
    use rustls::{ClientConnection, Connection, HandshakeKind, NamedGroup, ServerConnection};

    /// Runs a full handshake, and returns the client's certificate as the server saw it.
    fn handshake(client: &ClientConfig, server: &ServerTls) -> Result<Vec<u8>, rustls::Error> {
        let mut client = client.clone();
        client.resumption = rustls::client::Resumption::disabled();
        Ok(connect(client, server)?.peer_certificates().unwrap()[0].to_vec())
    }

    /// Runs a handshake, and returns the server's side.
    fn connect(client: ClientConfig, server: &ServerTls) -> Result<Connection, rustls::Error> {
        let client = ClientConnection::new(Arc::new(client), "localhost".try_into().unwrap())?;
        let (mut from, mut to): (Connection, Connection) =
            (client.into(), ServerConnection::new(server.config())?.into());
        while from.is_handshaking() || to.is_handshaking() || from.wants_write() {
            let mut bytes = Vec::new();
            from.write_tls(&mut bytes).unwrap();
            let mut rest = bytes.as_slice();
            while !rest.is_empty() {
                to.read_tls(&mut rest).unwrap();
                to.process_new_packets()?;
            }
            std::mem::swap(&mut from, &mut to);
        }
        Ok(if matches!(from, Connection::Server(_)) { from } else { to })
    }

    #[test]
    fn keys_are_p256_and_a_second_connection_resumes_the_session() {
        let root = tempfile::tempdir().unwrap();
        let dir = AuthDir::create(root.path()).unwrap();
        Authority::open(&dir).unwrap().issue(&dir, &[], 1).unwrap();
        for path in [dir.ca_key(), dir.certificate_key()] {
            let key = rcgen::KeyPair::from_pem(&std::fs::read_to_string(path).unwrap()).unwrap();
            assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
        }
        let server = ServerTls::load(dir.certificate(), dir.certificate_key()).unwrap();
        let client = ClientAuth { ca: Some(dir.ca()), ..ClientAuth::default() }.tls().unwrap();
        let kinds = [(); 2].map(|()| connect(client.clone(), &server).unwrap().handshake_kind());
        assert_eq!(kinds, [HandshakeKind::Full, HandshakeKind::Resumed].map(Some));
    }

    #[test]
    fn the_key_exchange_is_post_quantum_unless_the_client_lacks_that() {
        use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519};
        let root = tempfile::tempdir().unwrap();
        let dir = AuthDir::create(root.path()).unwrap();
        Authority::open(&dir).unwrap().issue(&dir, &[], 1).unwrap();
        let server = ServerTls::load(dir.certificate(), dir.certificate_key()).unwrap();
        let outcome = |client| {
            let connection = connect(client, &server).unwrap();
            (
                connection.negotiated_key_exchange_group().unwrap().name(),
                connection.handshake_kind(),
            )
        };
        let own = ClientAuth { ca: Some(dir.ca()), ..ClientAuth::default() }.tls().unwrap();
        assert_eq!(outcome(own), (NamedGroup::X25519MLKEM768, Some(HandshakeKind::Full)));
        for group in [X25519, SECP256R1, SECP384R1] {
            let provider = CryptoProvider { kx_groups: vec![group], ..(**PROVIDER).clone() };
            let older = ClientConfig::builder_with_provider(Arc::new(provider))
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_root_certificates(read_authorities(&[dir.ca()]).unwrap())
                .with_no_client_auth();
            assert_eq!(outcome(older), (group.name(), Some(HandshakeKind::Full)));
        }
    }

    #[test]
    fn a_client_follows_its_authorities_and_its_certificate() {
        let root = tempfile::tempdir().unwrap();
        let dir = |name: &str| AuthDir::create(&root.path().join(name)).unwrap();
        let own = dir("server");
        let pair = (dir("c").certificate(), dir("c").certificate_key());
        let issue = |ca| Authority::open(&dir(ca)).unwrap().issue(&own, &[], 1).unwrap();
        let trust = |pem: &[u8]| crate::files::write_private(&dir("c").ca(), pem).unwrap();
        let renew_client = || {
            client_certificate("c", 1, &pair.0, &pair.1).unwrap();
            read_certificates(&pair.0).unwrap()[0].to_vec()
        };
        issue("old");
        trust(&read_pem(&own.ca()).unwrap());
        let first = renew_client();
        let server = ServerTls::load(own.certificate(), own.certificate_key()).unwrap();
        let ca = Some(dir("c").ca());
        let certificate = Some(pair.clone());
        let client = ClientAuth { ca, certificate, ..ClientAuth::default() }.tls().unwrap();
        assert_eq!(handshake(&client, &server), Ok(first));

        issue("new");
        assert!(handshake(&client, &server).is_err());
        trust(&read_pem(&own.ca()).unwrap());
        let second = renew_client();
        assert_eq!(handshake(&client, &server), Ok(second));
        trust(b"half written");
        assert!(handshake(&client, &server).is_ok());
        issue("old");
        assert!(handshake(&client, &server).is_err(), "the old authority is no longer trusted");
    }
}
