//! Errors of settings, which are final, and of connections, which are retried.

use kanjo_auth::AuthError;
use std::path::PathBuf;

/// An endpoint cannot be used as configured.
#[derive(Debug, thiserror::Error)]
pub enum SettingError {
    /// A URL or name is invalid.
    #[error("{0}")]
    Invalid(&'static str),
    /// The login file is malformed.
    #[error("{}: expected one line: USER:PASSWORD", .0.display())]
    Login(PathBuf),
    /// A private file or a certificate cannot be used.
    #[error(transparent)]
    Auth(#[from] AuthError),
}

/// The reason why a connection to a broker has ended.
#[derive(Debug, thiserror::Error)]
pub enum BrokerError {
    /// The AMQP connection failed.
    #[error(transparent)]
    Amqp(#[from] lapin::Error),
    /// The MQTT connection failed.
    #[error(transparent)]
    Mqtt(#[from] Box<rumqttc::v5::ConnectionError>),
    /// The broker did not answer in time.
    #[error("the broker does not respond")]
    Timeout(#[from] tokio::time::error::Elapsed),
    /// The broker refused the subscription.
    #[error("the broker refused the subscription; check the user's rights")]
    Subscription,
    /// The broker sent something that the protocol forbids.
    #[error("the broker violated the protocol: {0}")]
    Protocol(&'static str),
    /// The broker closed the connection or cancelled the subscription.
    #[error("the broker closed the connection")]
    Closed,
}
