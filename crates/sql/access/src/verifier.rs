//! The check of a PostgreSQL server's certificate. Beyond what the web's rules accept, it takes the
//! certificates that PostgreSQL's manual has users make: self-signed ones with only a common name,
//! and those of X.509 version 1.

use crate::tls::{TlsError, provider};
use pgwire::tokio::tokio_rustls::rustls;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::sync::Arc;
use x509_certificate::X509Certificate;

/// The object identifier of the extension `subjectAltName`, in DER.
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 0x11];

/// A verifier of servers. Whatever it trusts, a server must hold the key of its certificate.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    algorithms: WebPkiSupportedAlgorithms,
    /// The trusted certificates, and the verifier of chains to them. Without them, any is accepted.
    trusted: Option<(Vec<CertificateDer<'static>>, Arc<WebPkiServerVerifier>)>,
}

impl ServerVerifier {
    /// Returns a verifier that accepts any certificate.
    pub(crate) fn any() -> Self {
        Self { algorithms: provider().signature_verification_algorithms, trusted: None }
    }

    /// Returns a verifier that accepts these certificates, and those that they have signed.
    pub(crate) fn trusting(certificates: Vec<CertificateDer<'static>>) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        certificates.iter().try_for_each(|it| roots.add(it.clone()))?;
        let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider());
        let chains = chains.build().map_err(|error| Error::General(error.to_string()))?;
        Ok(Self { trusted: Some((certificates, chains)), ..Self::any() })
    }

    /// Checks a handshake's signature against a certificate of version 1, which rustls cannot read.
    fn verify_by_old_key(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Option<HandshakeSignatureValid> {
        let read = X509Certificate::from_der(certificate).ok()?;
        let key = read.iter_extensions().next().is_none().then(|| read.public_key_data())?;
        let (_, algorithms) = self.algorithms.mapping.iter().find(|it| it.0 == signed.scheme)?;
        let mut results =
            algorithms.iter().map(|it| it.verify_signature(&key, message, signed.signature()));
        results.any(|it| it.is_ok()).then(HandshakeSignatureValid::assertion)
    }
}

/// Returns whether a certificate is in force and is for the server `name`. As in libpq, its common
/// name counts if it has no alternative ones.
fn is_current_for(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    let Ok(read) = X509Certificate::from_der(certificate) else { return false };
    let has_name = if read.iter_extensions().any(|it| it.id.as_ref() == ALTERNATIVE_NAMES) {
        ParsedCertificate::try_from(certificate)
            .and_then(|it| verify_server_name(&it, name))
            .is_ok()
    } else {
        read.subject_common_name().is_some_and(|it| it.eq_ignore_ascii_case(&name.to_str()))
    };
    has_name && read.time_constraints_valid(None)
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match &self.trusted {
            Some((own, chains))
                if !(own.contains(certificate) && is_current_for(certificate, name)) =>
            {
                chains.verify_server_cert(certificate, intermediates, name, ocsp, now)
            }
            _ => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
            .or_else(|error| self.verify_by_old_key(message, certificate, signed).ok_or(error))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
            .or_else(|error| self.verify_by_old_key(message, certificate, signed).ok_or(error))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
