//! The command line's error type: a stable code, a message and a hint about what to do next.

use kanjo_auth::AuthError;
use kanjo_client::keys::KeyError;
use kanjo_client::{BuildError, ClientError, CosignError};
use kanjo_custody::pkcs11::Pkcs11Error;
use kanjo_types::genesis::UnsupportedGenesis;
use kanjo_types::{OrderId, TransactionId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fmt::Display;
use std::path::Path;

/// Exit code for a refused or failed operation.
pub const EXIT_FAILED: u8 = 1;
/// Exit code for invalid command-line arguments.
pub const EXIT_USAGE: u8 = 2;
/// Exit code for a command that failed although its transaction has or may have taken effect.
pub const EXIT_UNKNOWN: u8 = 3;
/// Error code for a failure whose details have already been printed. Such an error only sets the
/// exit code.
pub const ALREADY_REPORTED: &str = "reported";

/// The error of a command.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CliError {
    /// Process exit code.
    pub exit: u8,
    /// Stable, machine-readable error code.
    pub code: String,
    /// Human-readable description.
    pub message: String,
    /// The field of the request that caused the error.
    pub field: Option<String>,
    /// Suggested next step or command.
    pub hint: Option<String>,
    /// The transaction that is, or may be, recorded.
    pub transaction: Option<Box<FailedTransaction>>,
}

/// The transaction that an error is about.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FailedTransaction {
    /// Its id.
    pub id: TransactionId,
    /// The id of the transaction, user or wallet that it has repeated, if it is a duplicate.
    pub duplicate_of: Option<String>,
}

impl From<TransactionId> for Box<FailedTransaction> {
    fn from(id: TransactionId) -> Self {
        Self::new(FailedTransaction { id, duplicate_of: None })
    }
}

/// The result of a command.
pub type CliResult<T = ()> = Result<T, CliError>;

impl CliError {
    /// Creates an error with exit code 1.
    pub fn new(code: &str, message: impl Display) -> Self {
        Self {
            exit: EXIT_FAILED,
            code: code.to_owned(),
            message: message.to_string(),
            field: None,
            hint: None,
            transaction: None,
        }
    }

    /// Creates the error for a file whose format version this release does not know. It is no
    /// finding of damage, so nobody should delete or replace the file for it.
    pub fn unsupported_format(message: impl Display) -> Self {
        Self::new("unsupported_format", message).hint(
            "keep the file, and use the release that wrote it; it is damaged only if no release \
            has that version",
        )
    }

    /// Creates the error for a transaction that may or may not be recorded.
    pub fn outcome_unknown(id: TransactionId, cause: &str) -> Self {
        let error =
            Self::new("outcome_unknown", format!("outcome unknown for transaction {id}: {cause}"));
        Self { exit: EXIT_UNKNOWN, transaction: Some(id.into()), ..error }.hint(format!(
            "it may have taken effect, or do so until it expires; check with 'kanjo tx show {id}'. \
             Only a command with the same --idempotency-key is safe to repeat"
        ))
    }

    /// Creates the error for an accepted order that may or may not be paid.
    pub fn order_unknown(id: OrderId, cause: &str) -> Self {
        let message = format!("outcome unknown for order {id}: {cause}. It may still be paid.");
        Self::new("outcome_unknown", message).with_open_order(id)
    }

    /// Creates the error for an order that is paid, but whose business zone has not delivered yet.
    pub fn not_delivered(id: OrderId) -> Self {
        let message = format!("order {id} is settled, which is final, but not delivered yet.");
        Self::new("not_delivered", message).with_open_order(id)
    }

    fn with_open_order(self, id: OrderId) -> Self {
        let hint = format!("do not pay again; follow it: kanjo zone order {id} --until delivered");
        Self { exit: EXIT_UNKNOWN, ..self.hint(hint) }
    }

    /// Creates a usage error, with exit code 2.
    pub fn usage(message: impl Display) -> Self {
        Self { exit: EXIT_USAGE, ..Self::new("usage", message) }
    }

    /// Adds a suggested next step.
    #[must_use]
    pub fn hint(mut self, hint: impl Display) -> Self {
        self.hint = Some(hint.to_string());
        self
    }

    /// Creates an error for a file that could not be read or written.
    pub fn file(path: &Path, error: impl Display) -> Self {
        Self::new("file", format!("{}: {error}", path.display()))
    }

    /// Replaces `kanjo ` in the hint with the prefix by which this binary was invoked.
    #[must_use]
    pub fn with_command_prefix(mut self, prefix: &str) -> Self {
        self.hint = self.hint.map(|hint| hint.replace("kanjo ", prefix));
        self
    }

    /// Returns the error as printed with `--json`.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({ "error": {
            "code": self.code,
            "message": self.message,
            "field": self.field,
            "hint": self.hint,
            "transaction": self.transaction.as_ref().map(|it| it.id),
            "duplicate_of": self.transaction.as_ref().and_then(|it| it.duplicate_of.as_ref()),
        }})
    }
}

impl From<AuthError> for CliError {
    fn from(error: AuthError) -> Self {
        let hint = match &error {
            AuthError::TlsRequired(_) => {
                "create a certificate with 'kanjo tls init --data DIR --host NAME', or pass \
                 --tls-cert and --tls-key"
            }
            AuthError::CredentialsRequired(_) => {
                "create one: kanjo api-key create NAME --data DIR --scope SCOPES"
            }
            AuthError::ServiceKeyRequired => {
                "create its directory with 'kanjo cluster enroll', and pass that with --data"
            }
            _ => return Self::new("access", error),
        };
        Self { exit: EXIT_USAGE, ..Self::new("access", error).hint(hint) }
    }
}

impl From<kanjo_custody::SigningKeyError> for CliError {
    fn from(error: kanjo_custody::SigningKeyError) -> Self {
        match error {
            kanjo_custody::SigningKeyError::File(error) => error.into(),
            // The systemd units do not restart a service that exits with this code.
            kanjo_custody::SigningKeyError::Pkcs11(
                error @ (Pkcs11Error::Pin | Pkcs11Error::Locked),
            ) => Self { exit: EXIT_USAGE, ..Self::new("pkcs11", error) },
            kanjo_custody::SigningKeyError::Pkcs11(error) => Self::new("pkcs11", error),
        }
    }
}

impl From<UnsupportedGenesis> for CliError {
    fn from(error: UnsupportedGenesis) -> Self {
        Self::unsupported_format(error).hint(
            "use the build that created the ledger. To move an earlier one to this build, see \
            'kanjo export --help'",
        )
    }
}

impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        let message = error.to_string();
        match error {
            ClientError::Refused { body, .. } => {
                let hint = hint_for_code(&body.code).map(str::to_owned);
                let field = body.field.filter(|field| !field.is_empty());
                Self { field, hint, ..Self::new(&body.code, body.detail) }
            }
            ClientError::OutcomeUnknown { ids, cause } => match ids.as_slice() {
                [id] => Self::outcome_unknown(*id, &cause),
                _ => Self { exit: EXIT_UNKNOWN, ..Self::new("outcome_unknown", message) },
            },
            ClientError::Unreachable { .. } => Self::new("unreachable", message).hint(
                "start a local node with 'kanjo dev', or select another node with --node URL",
            ),
            ClientError::Timeout { .. } => Self::new("timeout", message).hint("see 'kanjo status'"),
            ClientError::BadResponse { .. } => Self::new("bad_response", message)
                .hint("check --node URL; it must be the address of a Kanjo node"),
            ClientError::Genesis(error) => error.into(),
            ClientError::WrongChain { .. } => {
                Self::new("wrong_chain", message).hint("check --node")
            }
            ClientError::Tls { .. } => Self::new("tls", message).hint(
                "pass the node's certificate authority with --tls-ca FILE, and check that the URL \
                 has the right scheme and a name from the node's certificate",
            ),
            ClientError::BadUrl { .. } => {
                Self { exit: EXIT_USAGE, ..Self::new("bad_url", message) }
            }
        }
    }
}

/// Returns the hint for a refusal or result code, if there is one.
pub fn hint_for_code(code: &str) -> Option<&'static str> {
    Some(match code {
        "insufficient_funds" => "check the wallet's balance: kanjo wallet show WALLET",
        "unknown_token" => "list the tokens: kanjo token list",
        "unknown_source_wallet" | "unknown_target_wallet" | "unknown_wallet" => {
            "check the wallet's id, or create a wallet: kanjo wallet create NAME --user USER"
        }
        "unknown_author" | "unknown_user" => {
            "register first: kanjo user create NAME --key KEY (or ask an operator to sponsor you)"
        }
        "not_permitted" => {
            "only operators may do this on this ledger: have one sign it (--as or \
                --sponsor OPERATOR)"
        }
        "not_wallet_owner" => {
            "only a wallet's owner can spend from it; see who owns it: kanjo wallet show WALLET"
        }
        "not_issuer" => "see who issues the token: kanjo token show SYMBOL",
        "expired" => "check this machine's clock against the ledger's (kanjo status); sign again",
        "valid_too_long" => {
            "check this machine's clock against the ledger's (kanjo status); if you gave \
             --valid-for, it must not exceed rules.replay_window_ms of the genesis"
        }
        "idempotency_conflict" => "repeat the first command unchanged, or use another key",
        "external_id_taken" => "find it: kanjo payment list --external-id ID (or user list)",
        "wallet_not_empty" | "wallet_closed" => "check the wallet: kanjo wallet show WALLET",
        "refund_exceeds_payment" => {
            "name an amount that, with earlier refunds, is within the payment"
        }
        "unauthenticated" => {
            "pass a credential: --api-key-file FILE, or --tls-client-cert FILE; the ledger's own \
             --home has its operator's key"
        }
        "forbidden" => "ask the operator for a credential with this right (kanjo api-key create)",
        "wrong_chain" => "draft and sign it again for this ledger",
        "overloaded" | "storage_full" | "stopping" | "no_leader" | "no_node" | "behind"
        | "index_behind" | "not_ready" => "try again shortly; see 'kanjo status'",
        "user_exists" => "a second user with the same keys needs a different --number",
        "wallet_exists" => "a second wallet of the same user needs a different --number",
        "symbol_taken" => "list the tokens: kanjo token list",
        _ => return hint_for_policy_code(code),
    })
}

/// Continues [`hint_for_code`] with the codes of payment types, policies, roles and administrative
/// actions.
fn hint_for_policy_code(code: &str) -> Option<&'static str> {
    Some(match code {
        "unknown_pending" | "already_settled" | "already_captured" | "pending_expired"
        | "not_agent" | "exceeds_reserved" | "excess_declined" => {
            "check its status: kanjo hold show HOLD"
        }
        "payment_request_paid" | "payment_request_mismatch" | "payment_request_cancelled" => {
            "check its status: kanjo request show REQUEST"
        }
        "invalid_split" => "give one payee what the others leave: --to WALLET=remainder",
        "unknown_bundle" | "bundle_closed" | "bundle_expired" | "not_party" => {
            "check its status: kanjo bundle show BUNDLE"
        }
        "unknown_schedule" | "schedule_ended" | "not_schedule_owner" => {
            "check its status: kanjo schedule show SCHEDULE"
        }
        "unknown_action" => "check the id, and sign as a holder of the action's role: --as USER",
        "action_closed" | "action_expired" | "action_waiting" | "action_not_ready" => {
            "check its status: kanjo action show ACTION"
        }
        "unknown_claim" | "claim_settled" => "list the claims: kanjo claim list WALLET",
        "claim_open" => {
            "list the wallet's claims: kanjo claim list WALLET; settle them: kanjo claim \
                settle CLAIM"
        }
        "not_holder" => {
            "see who holds the role: kanjo token show SYMBOL; sign as one of them: --as USER"
        }
        "approval_needed" => {
            "have enough issuers sign together: repeat --as, or use --draft; 'kanjo token issue' \
            and 'redeem' can instead be proposed with --reason CODE"
        }
        "second_signer_needed" => "have both sign: repeat --as, or use --draft",
        "quota_exceeded" => "an operator can raise it: kanjo user quota USER --set QUOTA=LIMIT",
        "growth_budget_exceeded" => {
            "an operator can raise the budget: kanjo user quota USER --set log_bytes=BYTES. \
             Replacing a stolen key needs none: kanjo user rotate-keys USER --compromised"
        }
        "log_budget_exceeded" | "evidence_too_large" => {
            "an operator can raise the budget: kanjo user quota USER --set log_bytes=BYTES"
        }
        "upgrade_in_progress" => {
            "finish or roll back that upgrade; if it was abandoned: kanjo cluster unlock"
        }
        "unknown_upgrade" | "protocol_unavailable" => "see: kanjo cluster status",
        "user_changed" => "check the current keys: kanjo user show USER",
        "work_limit" => "split the transaction; reverse or seize a smaller amount at a time",
        "policy_forbids" => "see what the token permits: kanjo token show SYMBOL",
        "against_charter" => "see the limits set by the charter: kanjo token show SYMBOL",
        "already_frozen" | "too_many_freezes" | "not_frozen" | "token_frozen" | "source_frozen"
        | "target_frozen" => "list the freezes: kanjo freeze list SYMBOL",
        "change_conflict" => {
            "to withdraw an announcement: kanjo token policy set SYMBOL --withdraw"
        }
        "not_approved" | "wallet_not_approved" => {
            "have the token's approver approve it: kanjo terms set WALLET --token SYMBOL --approve"
        }
        "payment_limit" | "day_limit" | "balance_limit" | "below_floor" => {
            "check the wallet's terms: kanjo terms show WALLET --token SYMBOL"
        }
        "already_reversed" => "see what became of it: kanjo payment show TX-N",
        "funds_moved" => {
            "if the policy is 'follow', name the payments that passed the funds on: --follow TX"
        }
        "supply_cap" | "nothing_issued" => "see the supply and its cap: kanjo token show SYMBOL",
        "not_custodian" | "unknown_attribute" | "attribute_erased" => {
            "list the attributes: kanjo attribute list USER"
        }
        _ => return hint_for_banking_code(code),
    })
}

/// Continues [`hint_for_code`] with the codes of books and of payments between banks.
fn hint_for_banking_code(code: &str) -> Option<&'static str> {
    Some(match code {
        "no_books" => "open them: kanjo books open --token SYMBOL --time-zone ZONE",
        "books_exist" | "category_exists" | "chart_full" => {
            "see the chart: kanjo books show --token SYMBOL"
        }
        "not_accountant" => "see who holds the role: kanjo token show SYMBOL",
        "unknown_category" => "define it: kanjo books define CATEGORY --token SYMBOL --side SIDE",
        "date_too_early" => "choose a --value-date on or after the period's last day",
        "future_date" | "period_closed" => {
            "see today's date and the closed periods: kanjo books show --token SYMBOL"
        }
        "period_not_over" => {
            "see today's date: kanjo books show --token SYMBOL; if the day has ended, the ledger \
             is idle, and any transaction moves its clock"
        }
        "books_changed" => "review what was back-dated, and run the command again",
        "interest_accrued" => "use a value date after the last period whose interest was paid",
        "no_interbank_agreement"
        | "interbank_limit"
        | "settlement_failed"
        | "interbank_mismatch"
        | "interbank_outstanding"
        | "invalid_settlement" => {
            "see the banks' terms and what they owe: kanjo interbank show --help"
        }
        "fee_refuses_contracts" => "kanjo token policy set SYMBOL --fee-contracts exempt|deduct",
        "zone_contract_limit" => "the issuer must allow it: kanjo zone allow-contracts --help",
        "interbank_unfunded" => {
            "the payer's bank must first issue against its own funds or borrowing: \
             kanjo token issue --help"
        }
        "zone_wallet_not_empty" => "empty it first: kanjo zone recall --help",
        _ => return hint_for_zone_code(code),
    })
}

/// Continues [`hint_for_code`] with the codes of zones.
fn hint_for_zone_code(code: &str) -> Option<&'static str> {
    Some(match code {
        "unknown_zone" | "zone_exists" => "list the zones: kanjo zone list",
        "zone_frozen" | "zone_expired" => "have the governors revive it: kanjo zone revive --help",
        "zone_not_allowed" => "have the issuer allow it: kanjo zone allow ZONE --token SYMBOL",
        "not_bound" | "payee_not_bound" | "already_bound" => {
            "see the bindings: kanjo zone show ZONE"
        }
        "zone_wallet" => "move its money with 'kanjo zone charge' or 'kanjo zone recall'",
        "mirror_token" => "pay with an order: kanjo zone pay FROM TO AMOUNT --token SYMBOL",
        "not_mirrored" => "have the zone's governors mirror it: kanjo zone mirror --help",
        "fee_too_high" => "see the fee: kanjo token show SYMBOL; then pay with a higher --max-fee",
        _ => return None,
    })
}

impl From<KeyError> for CliError {
    fn from(error: KeyError) -> Self {
        let message = error.to_string();
        match error {
            KeyError::Unknown { name, .. } => Self::new("unknown_key", message).hint(format!(
                "list your keys with 'kanjo key list', or generate one with 'kanjo key new {name}'"
            )),
            KeyError::Exists(_) => Self::new("key_exists", message),
            KeyError::Name(_) => Self { exit: EXIT_USAGE, ..Self::new("key_name", message) },
            KeyError::WrongPassphrase(_) => Self::new("wrong_passphrase", message).hint(
                "try again; KANJO_PASSPHRASE and --passphrase-file take precedence over \
                    the prompt",
            ),
            KeyError::PassphraseNeeded(_) => Self::new("passphrase_needed", message)
                .hint("run it in a terminal, pass --passphrase-file FILE or set KANJO_PASSPHRASE"),
            KeyError::EmptyPassphrase => Self::new("empty_passphrase", message)
                .hint("enter a passphrase, or create an unencrypted key with --no-passphrase"),
            KeyError::Version { .. } => Self::unsupported_format(message),
            KeyError::Damaged { .. } => {
                Self::new("damaged_key", message).hint("restore the key file from a backup")
            }
            KeyError::NoRandomness(_) | KeyError::Derivation(_) => Self::new("key", message),
            KeyError::Io { .. } => Self::new("file", message),
        }
    }
}

impl From<BuildError> for CliError {
    fn from(error: BuildError) -> Self {
        match error {
            BuildError::Refused(refused) => Self {
                field: Some(refused.field.clone()),
                ..Self::new(refused.refusal.code(), refused.refusal.message())
            },
            BuildError::NoRandomness(_) => Self::new("randomness", error),
        }
    }
}

impl From<CosignError> for CliError {
    fn from(error: CosignError) -> Self {
        let message = error.to_string();
        let (code, hint) = match error {
            CosignError::Missing { .. } => (
                "signatures_missing",
                "have the next signer run: kanjo tx sign FILE --key KEY (for a bundle: \
                    kanjo bundle sign FILE --key KEY)",
            ),
            CosignError::Complete(_) => (
                "complete",
                "when all have signed, submit it: kanjo tx submit FILE (for a bundle: \
                    kanjo bundle send FILE)",
            ),
            CosignError::ForeignKey(_) => ("wrong_key", "list your keys: kanjo key list"),
            CosignError::SignedAlready(_) => ("signed_already", "sign with a different key"),
            CosignError::BadSignature(_) => ("bad_signature", "draft it again: kanjo tx draft"),
            CosignError::Version(_) => return Self::unsupported_format(message),
            CosignError::Signers | CosignError::Invalid(_) => {
                ("damaged_draft", "draft it again: kanjo tx draft")
            }
        };
        Self::new(code, message).hint(hint)
    }
}
