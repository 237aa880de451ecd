//! A private certificate authority for the servers of one ledger, and certificates for clients.
//!
//! All keys are ECDSA P-256. An organisation that has its own authority needs none of this.

use crate::files::{read_private, write_private};
use crate::tls::{certificate_fingerprint, expires_ms, read_certificates};
use crate::{AuthDir, AuthError, Fingerprint};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer};
use rcgen::{ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256};
use rustls::pki_types::ServerName;
use std::path::Path;
use std::time::Duration;
use zeroize::Zeroizing;

const DAY: Duration = Duration::from_hours(24);
/// Validity of the authority, in days.
const AUTHORITY_DAYS: u32 = 20 * 365;
/// Default validity of a certificate, in days. It is the longest that Apple's systems accept.
pub const CERTIFICATE_DAYS: u32 = 825;
/// The names by which every server is also reached from its own machine.
const LOOPBACK_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Returns the parameters of a certificate that is valid from yesterday, for clocks that are
/// behind, until `days` from now.
fn parameters(name: &str, hosts: Vec<String>, days: u32) -> Result<CertificateParams, AuthError> {
    let mut parameters = CertificateParams::new(hosts)?;
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(crate::now_ms() / 1_000);
    parameters.not_before = now - DAY;
    parameters.not_after = now + DAY * days.min(AUTHORITY_DAYS);
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    parameters.is_ca = IsCa::ExplicitNoCa;
    Ok(parameters)
}

/// Generates a P-256 key. With rcgen's default, P-384, a handshake takes four times as long.
fn generate_key() -> Result<KeyPair, AuthError> {
    Ok(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?)
}

fn write_pair(
    path: &Path,
    certificate: &str,
    key_path: &Path,
    key: &KeyPair,
) -> Result<(), AuthError> {
    write_private(key_path, Zeroizing::new(key.serialize_pem()).as_bytes())?;
    write_private(path, certificate.as_bytes())
}

/// A certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: Vec<u8>,
}

impl Authority {
    /// Reads the authority in `dir`, after creating it if the directory has none.
    ///
    /// # Errors
    /// Returns [`AuthError`] if its files are unusable, or `dir` trusts an authority whose key is
    /// elsewhere.
    pub fn open(dir: &AuthDir) -> Result<Self, AuthError> {
        let path = dir.ca();
        let key_path = dir.ca_key();
        // The parameters are the same each time, so an existing certificate need not be parsed.
        let mut parameters = parameters("Kanjo private CA", Vec::new(), AUTHORITY_DAYS)?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        if !path.exists() {
            let key = generate_key()?;
            write_pair(&path, &parameters.self_signed(&key)?.pem(), &key_path, &key)?;
        } else if !key_path.exists() {
            let problem = "the authority's key is elsewhere; pass its directory with --ca";
            return Err(AuthError::content(&path, problem));
        }
        let key = read_private(&key_path)?;
        let key = KeyPair::from_pem(str::from_utf8(&key).unwrap_or_default());
        let key = key.map_err(|error| AuthError::content(&key_path, error))?;
        let certificate = std::fs::read(&path).map_err(AuthError::io(&path))?;
        Ok(Self { issuer: Issuer::new(parameters, key), certificate })
    }

    /// Writes a new server certificate and key to `dir`, together with the authority's own
    /// certificate. It is valid for `hosts` and for loopback.
    ///
    /// # Errors
    /// Returns [`AuthError`] if a host is invalid or a file cannot be written.
    pub fn issue(&self, dir: &AuthDir, hosts: &[String], days: u32) -> Result<(), AuthError> {
        check_hosts(hosts)?;
        let more = LOOPBACK_NAMES.into_iter().filter(|name| !hosts.iter().any(|it| it == name));
        let hosts = hosts.iter().cloned().chain(more.map(str::to_owned)).collect();
        let mut parameters = parameters("Kanjo server", hosts, days)?;
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        parameters.use_authority_key_identifier_extension = true;
        let key = generate_key()?;
        let certificate = parameters.signed_by(&key, &self.issuer)?.pem();
        write_private(&dir.ca(), &self.certificate)?;
        write_pair(&dir.certificate(), &certificate, &dir.certificate_key(), &key)
    }
}

/// Checks that each of `hosts` is a DNS name or an IP address.
///
/// # Errors
/// Returns [`AuthError::NotAHost`].
pub fn check_hosts(hosts: &[String]) -> Result<(), AuthError> {
    let wrong = hosts.iter().find(|host| ServerName::try_from(host.as_str()).is_err());
    wrong.map_or(Ok(()), |host| Err(AuthError::NotAHost(host.clone())))
}

/// Writes a self-signed client certificate and its key to the two files.
///
/// # Errors
/// Returns [`AuthError`] if a file cannot be written.
pub fn client_certificate(
    name: &str,
    days: u32,
    path: &Path,
    key_path: &Path,
) -> Result<(), AuthError> {
    let mut parameters = parameters(name, Vec::new(), days)?;
    parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let key = generate_key()?;
    write_pair(path, &parameters.self_signed(&key)?.pem(), key_path, &key)
}

/// Returns the fingerprint of the first certificate in a PEM file, and the time at which it
/// expires, in milliseconds since 1970-01-01 UTC.
///
/// # Errors
/// Returns [`AuthError`] if the file holds no valid certificate.
pub fn inspect(path: &Path) -> Result<(Fingerprint, u64), AuthError> {
    let describe = |der: &[u8]| Some((certificate_fingerprint(der), expires_ms(der)?));
    let found = read_certificates(path)?.first().and_then(|der| describe(der));
    found.ok_or_else(|| AuthError::content(path, "not a valid X.509 certificate"))
}
