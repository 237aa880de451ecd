//! The URL, TLS settings and credentials of a broker or webhook. No error repeats the URL, which
//! may hold a secret.

use crate::SettingError;
use kanjo_auth::files::read_private_text;
use kanjo_auth::rustls::ClientConfig;
use kanjo_auth::{ClientAuth, is_safe_for_secrets};
use std::path::{Path, PathBuf};
use url::Url;
use zeroize::Zeroizing;

/// Maximum length of a user name or password, in bytes.
const LOGIN_BYTES_MAX: usize = 16 << 10;

/// Where a broker or webhook is, and how the connection is secured.
#[derive(Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Endpoint {
    /// The URL, without credentials.
    pub url: String,
    /// A PEM file of the certificate authorities to trust instead of the operating system's.
    pub ca: Option<PathBuf>,
    /// The PEM files of a client certificate and of its private key.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// Whether another machine may be reached without TLS.
    pub allow_plaintext: bool,
}

/// A validated endpoint.
pub struct Address {
    /// The URL.
    pub url: Url,
    /// The trust and client certificate, which apply if the URL asks for TLS.
    pub tls: ClientConfig,
    /// An IPv6 address is in brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) is_tls: bool,
}

impl Address {
    /// Returns the scheme, host and port. The rest of a URL may be secret.
    #[must_use]
    pub fn origin(&self) -> String {
        format!("{}://{}:{}", self.url.scheme(), self.host, self.port)
    }
}

impl Endpoint {
    /// Returns the scheme, host and port of a web URL, if it is one. The rest may be secret.
    #[must_use]
    pub fn origin(&self) -> Option<String> {
        let url = Url::parse(&self.url).ok()?;
        Some(format!("{}://{}:{}", url.scheme(), url.host_str()?, url.port_or_known_default()?))
    }

    /// Validates the endpoint for a scheme, given with its default ports without and with TLS.
    ///
    /// # Errors
    /// Fails if the URL is malformed or unsafe, or a certificate cannot be read.
    pub fn resolve(&self, protocol: (&str, u16, u16)) -> Result<Address, SettingError> {
        let (scheme, plain_port, tls_port) = protocol;
        let invalid = || {
            SettingError::Invalid(
                "the URL must look like https://host/path for a webhook, amqps://host/vhost for \
                 AMQP, or mqtts://host for MQTT",
            )
        };
        let url = Url::parse(&self.url).map_err(|_| invalid())?;
        let is_tls = match url.scheme().strip_prefix(scheme) {
            Some("") => false,
            Some("s") => true,
            _ => return Err(invalid()),
        };
        let host = url.host_str().filter(|_| url.fragment().is_none()).ok_or_else(invalid)?;
        let is_local = format!("http://{host}").parse().is_ok_and(|it| is_safe_for_secrets(&it));
        let problem = if !url.username().is_empty() || url.password().is_some() {
            "other users can see a URL in the process list; give a broker a login file instead"
        } else if !is_tls && !is_local && !self.allow_plaintext {
            "another machine is reached only with TLS (https, amqps or mqtts), unless you pass \
             --allow-plaintext, or to a node --broker-allow-plaintext"
        } else if !is_tls && (self.ca.is_some() || self.certificate.is_some()) {
            "certificates need a URL with TLS: https, amqps or mqtts"
        } else {
            let (ca, certificate) = (self.ca.clone(), self.certificate.clone());
            let tls = ClientAuth { ca, certificate, ..ClientAuth::default() }.tls()?;
            let port = url.port().unwrap_or(if is_tls { tls_port } else { plain_port });
            return Ok(Address { host: host.to_owned(), port, is_tls, tls, url });
        };
        Err(SettingError::Invalid(problem))
    }
}

/// A broker's user name and password.
pub struct Login {
    pub(crate) user: String,
    pub(crate) password: Zeroizing<String>,
}

impl Login {
    /// Reads `USER:PASSWORD` from a file that only its owner can open.
    ///
    /// # Errors
    /// Returns [`SettingError`] if the file is unreadable, exposed or has another form.
    pub fn read(path: &Path) -> Result<Self, SettingError> {
        let line = read_private_text(path)?;
        let is_valid = line.len() <= LOGIN_BYTES_MAX && !line.contains(char::is_control);
        let parts = line.split_once(':').filter(|(user, _)| is_valid && !user.is_empty());
        let (user, password) = parts.ok_or_else(|| SettingError::Login(path.to_owned()))?;
        Ok(Self { user: user.to_owned(), password: password.to_owned().into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(url: &str, allow_plaintext: bool) -> Result<String, SettingError> {
        let endpoint = Endpoint { url: url.to_owned(), allow_plaintext, ..Endpoint::default() };
        Ok(endpoint.resolve(("amqp", 5672, 5671))?.origin())
    }

    #[test]
    fn another_machine_needs_tls_and_a_url_holds_no_credentials() {
        assert_eq!(origin("amqps://mq.example/secret", false).unwrap(), "amqps://mq.example:5671");
        assert_eq!(origin("amqp://[::1]:9", false).unwrap(), "amqp://[::1]:9");
        assert_eq!(origin("amqp://10.0.0.1", true).unwrap(), "amqp://10.0.0.1:5672");
        let remote = ["amqp://10.0.0.1", "amqp://localhost.example", "amqp://localhost@10.0.0.1"];
        let malformed = ["amqps://me:secret@mq", "mqtt://localhost", "amqpx://localhost", "amqp:"];
        for bad in remote.into_iter().chain(malformed) {
            assert!(!origin(bad, false).expect_err(bad).to_string().contains("secret"));
        }
    }
}
