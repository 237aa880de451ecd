//! Server-side TLS for the SQL port, and self-signed certificates for development.

use kanjo_auth::AuthError;
use kanjo_auth::files::{Reloading, read_pem};
use pgwire::api::auth::sasl::scram::ScramServerAuth;
use pgwire::tokio::TlsAcceptor;
use pgwire::tokio::tokio_rustls::rustls;
use rustls::ServerConfig;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use x509_certificate::{SignatureAlgorithm, X509Certificate};

/// The name of PostgreSQL's protocol in a TLS handshake.
pub(crate) const ALPN: &[u8] = b"postgresql";

/// TLS cannot be configured.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read or lacks the expected PEM item.
    #[error("{path}: {error}")]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: String,
    },
    /// A PEM file is unreadable or too large.
    #[error(transparent)]
    Read(#[from] AuthError),
    /// The certificate and key do not match, or their type is unsupported.
    #[error("invalid certificate or key: {0}")]
    Rustls(#[from] rustls::Error),
    /// A certificate could not be generated.
    #[error("cannot generate a certificate: {0}")]
    Generate(String),
}

impl TlsError {
    fn file(path: &Path, error: impl ToString) -> Self {
        Self::File { path: path.to_owned(), error: error.to_string() }
    }
}

/// A server's TLS configuration, which is read again when its files change.
pub struct Tls(Reloading<Identity, TlsError, 2>);

/// One certificate of a server.
#[derive(Clone)]
pub(crate) struct Identity {
    pub(crate) acceptor: TlsAcceptor,
    /// SCRAM with channel binding to this certificate, which defeats a man in the middle.
    pub(crate) scram: ScramServerAuth,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tls")
    }
}

pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

/// Reads the certificates in a PEM file. Fails if there are none.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read_pem(path)?).collect();
    let found = found.map_err(|error| TlsError::file(path, error))?;
    match found.is_empty() {
        true => Err(TlsError::file(path, "no PEM certificate found")),
        false => Ok(found),
    }
}

impl Tls {
    /// Loads a certificate chain (leaf first) and its private key from PEM files.
    ///
    /// # Errors
    /// Returns [`TlsError`] if a file cannot be read, or the certificate and key are unusable.
    pub fn load(certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        Reloading::new([certificate.to_owned(), key.to_owned()], Identity::read).map(Self)
    }

    /// Returns the certificate for a new connection.
    pub(crate) fn current(&self) -> Identity {
        self.0.current()
    }
}

impl Identity {
    fn read([certificate, key]: &[PathBuf; 2]) -> Result<Self, TlsError> {
        let chain = certificates(certificate)?;
        let secret = PrivateKeyDer::from_pem_slice(&read_pem(key)?)
            .map_err(|error| TlsError::file(key, error))?;
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])?
            .with_no_client_auth()
            .with_single_cert(chain, secret)?;
        config.alpn_protocols = vec![ALPN.to_vec()];
        let pem = read_pem(certificate)?;
        let mut scram = ScramServerAuth::new();
        if scram.configure_certificate(&pem).is_err() {
            let path = certificate.display();
            tracing::warn!(%path, "channel binding is not supported for this certificate's signature algorithm");
        }
        Ok(Self { acceptor: TlsAcceptor::from(Arc::new(config)), scram })
    }
}

/// Returns a certificate's channel binding data (RFC 5929, `tls-server-end-point`), or `None` if it
/// is undefined for the signature algorithm.
pub(crate) fn end_point(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let read = X509Certificate::from_der(certificate.as_ref()).ok()?;
    match read.signature_algorithm()? {
        SignatureAlgorithm::RsaSha1
        | SignatureAlgorithm::RsaSha256
        | SignatureAlgorithm::EcdsaSha256 => Some(Sha256::digest(certificate).to_vec()),
        SignatureAlgorithm::RsaSha384 | SignatureAlgorithm::EcdsaSha384 => {
            Some(Sha384::digest(certificate).to_vec())
        }
        SignatureAlgorithm::RsaSha512 => Some(Sha512::digest(certificate).to_vec()),
        _ => None,
    }
}

/// Generates a self-signed certificate and its key, both in PEM. Meant for development, where
/// clients are configured to trust this certificate.
///
/// # Errors
/// Returns [`TlsError::Generate`] if generation fails, for example because a name is invalid.
pub fn self_signed(names: &[String]) -> Result<(String, String), TlsError> {
    let generate = || -> Result<_, rcgen::Error> {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let certificate = rcgen::CertificateParams::new(names)?.self_signed(&key)?;
        Ok((certificate.pem(), key.serialize_pem()))
    };
    generate().map_err(|error| TlsError::Generate(error.to_string()))
}
