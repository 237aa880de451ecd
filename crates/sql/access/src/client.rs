//! Client-side TLS for the PostgreSQL wire protocol, implementing the [`tokio_postgres`] traits.

use crate::tls::{ALPN, TlsError, certificates, end_point, provider};
use crate::verifier::ServerVerifier;
use kanjo_auth::files::Reloading;
use pgwire::tokio::tokio_rustls::client::TlsStream;
use pgwire::tokio::tokio_rustls::{Connect, TlsConnector, rustls};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{self, ChannelBinding, MakeTlsConnect, TlsConnect};

/// A factory for client TLS connections.
#[derive(Clone)]
pub struct ClientTls(Trust);

#[derive(Clone)]
enum Trust {
    Any(Arc<ClientConfig>),
    Authorities(Arc<Reloading<Arc<ClientConfig>, TlsError, 1>>),
}

impl ClientTls {
    /// Creates a configuration that accepts any server certificate. A man in the middle is detected
    /// only by password authentication, which uses channel binding.
    ///
    /// # Errors
    /// Returns [`TlsError`] if the TLS configuration cannot be built.
    pub fn unverified() -> Result<Self, TlsError> {
        Ok(Self(Trust::Any(config(ServerVerifier::any())?)))
    }

    /// Creates a configuration that verifies the server's name and certificate against the CA
    /// certificates in a PEM file, which is read again when it changes.
    ///
    /// # Errors
    /// Returns [`TlsError`] if the file cannot be read or holds no usable certificate.
    pub fn verified(authorities: &Path) -> Result<Self, TlsError> {
        let config = Reloading::new([authorities.to_owned()], Self::read)?;
        Ok(Self(Trust::Authorities(Arc::new(config))))
    }

    fn read([authorities]: &[PathBuf; 1]) -> Result<Arc<ClientConfig>, TlsError> {
        config(ServerVerifier::trusting(certificates(authorities)?)?)
    }
}

fn config(verifier: ServerVerifier) -> Result<Arc<ClientConfig>, TlsError> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![ALPN.to_vec()];
    Ok(Arc::new(config))
}

/// The TLS connector for a single connection.
pub struct ClientConnector {
    connector: TlsConnector,
    name: ServerName<'static>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> MakeTlsConnect<S> for ClientTls {
    type Stream = ClientStream<S>;
    type TlsConnect = ClientConnector;
    type Error = rustls::pki_types::InvalidDnsNameError;

    fn make_tls_connect(&mut self, domain: &str) -> Result<ClientConnector, Self::Error> {
        let name = ServerName::try_from(domain.to_owned())?;
        let config = match &self.0 {
            Trust::Any(config) => Arc::clone(config),
            Trust::Authorities(config) => config.current(),
        };
        Ok(ClientConnector { connector: TlsConnector::from(config), name })
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> TlsConnect<S> for ClientConnector {
    type Stream = ClientStream<S>;
    type Error = io::Error;
    type Future = Handshake<S>;

    fn connect(self, stream: S) -> Handshake<S> {
        Handshake(self.connector.connect(self.name, stream))
    }
}

/// A TLS handshake in progress.
pub struct Handshake<S>(Connect<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> Future for Handshake<S> {
    type Output = io::Result<ClientStream<S>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map_ok(ClientStream)
    }
}

/// An encrypted connection.
pub struct ClientStream<S>(TlsStream<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> tls::TlsStream for ClientStream<S> {
    fn channel_binding(&self) -> ChannelBinding {
        let certificates = self.0.get_ref().1.peer_certificates();
        match certificates.and_then(<[_]>::first).and_then(end_point) {
            Some(end_point) => ChannelBinding::tls_server_end_point(end_point),
            None => ChannelBinding::none(),
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for ClientStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ClientStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
