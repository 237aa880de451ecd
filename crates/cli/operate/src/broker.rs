//! The options with which a node uses a message broker.

use crate::error::member_error;
use clap::Args;
use kanjo_auth::ApiKey;
use kanjo_broker::{Broker, Endpoint, Login, SettingError};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_node::{BrokerConfig, member};
use kanjo_types::membership::MemberKind;
use std::path::{Path, PathBuf};

/// The options of a node's message broker.
#[derive(Debug, Args)]
pub struct BrokerArgs {
    /// Message broker for --broker-votes and --broker-transactions: amqps://HOST[:PORT][/VHOST] or
    /// mqtts://HOST[:PORT].
    #[arg(long, value_name = "URL", requires = "broker_namespace")]
    broker: Option<String>,
    /// The AMQP exchange, or the first level of MQTT topics. Use one name for all members of a
    /// ledger, and for nothing else.
    #[arg(long, value_name = "NAME", requires = "broker")]
    broker_namespace: Option<String>,
    /// Exchange votes and finality announcements through the broker while it delivers them.
    #[arg(long, requires = "broker")]
    broker_votes: bool,
    /// While this node has the messaging role, submit the broker's queue of signed transactions,
    /// and publish their receipts.
    #[arg(long, requires = "broker")]
    broker_transactions: bool,
    /// API key with which queued transactions are submitted. Give it only the scope 'submit'.
    #[arg(long, value_name = "FILE", requires = "broker_transactions")]
    broker_api_key_file: Option<PathBuf>,
    /// A private file that contains USER:PASSWORD for the broker.
    #[arg(long, value_name = "FILE", requires = "broker")]
    broker_login_file: Option<PathBuf>,
    /// Certificate authority of the broker (PEM), instead of the system's.
    #[arg(long, value_name = "FILE", requires = "broker")]
    broker_ca: Option<PathBuf>,
    /// Client certificate to present to the broker (PEM).
    #[arg(long, value_name = "FILE", requires_all = ["broker", "broker_key"])]
    broker_cert: Option<PathBuf>,
    /// Private key of that certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "broker_cert")]
    broker_key: Option<PathBuf>,
    /// Allow a broker on another machine without TLS.
    #[arg(long, requires = "broker")]
    broker_allow_plaintext: bool,
}

/// Converts an error in a broker's settings to the error of a command.
fn setting_error(error: SettingError) -> CliError {
    match error {
        SettingError::Auth(error) => error.into(),
        SettingError::Invalid(_) | SettingError::Login(_) => CliError::usage(error),
    }
}

impl BrokerArgs {
    /// Returns the broker of the node in `data`, without connecting to it.
    pub fn config(&self, data: &Path) -> CliResult<Option<BrokerConfig>> {
        let Some((url, namespace)) = self.broker.as_ref().zip(self.broker_namespace.as_ref())
        else {
            return Ok(None);
        };
        let (votes, transactions) = (self.broker_votes, self.broker_transactions);
        let member = member::is_member(data)
            .then(|| member::read(data))
            .transpose()
            .map_err(member_error)?;
        let problem = match (member.map(|it| it.certificate.kind), votes, transactions) {
            (_, false, false) => Some("broker needs broker-votes, broker-transactions or both"),
            (None, true, _) => Some("broker-votes needs a cluster; this node is standalone"),
            (Some(MemberKind::Witness), _, true) => {
                Some("a witness cannot prove transactions; remove broker-transactions")
            }
            _ => None,
        };
        problem.map_or(Ok(()), |problem| Err(CliError::usage(problem)))?;
        let endpoint = Endpoint {
            url: url.clone(),
            ca: self.broker_ca.clone(),
            certificate: self.broker_cert.clone().zip(self.broker_key.clone()),
            allow_plaintext: self.broker_allow_plaintext,
        };
        let login = self
            .broker_login_file
            .as_deref()
            .map(Login::read)
            .transpose()
            .map_err(setting_error)?;
        let broker =
            Broker::new(&endpoint, login.as_ref(), namespace).map_err(setting_error)?.into();
        let api_key_file = self.broker_api_key_file.clone();
        // The node reads the key again for each connection.
        api_key_file.as_deref().map(ApiKey::read).transpose()?;
        Ok(Some(BrokerConfig { broker, votes, transactions, api_key_file }))
    }
}
