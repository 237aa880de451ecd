//! The set-up of a new manager: the passphrase of its key, its registration and its first client.

use crate::keyring::KeyringError;
use kanjo_auth::Scope;
use kanjo_auth::files::write_private;
use kanjo_client::keys::{KdfCost, KeyError, Passphrase};
use kanjo_types::label::LabelTarget;
use kanjo_types::quota::{QUOTA_MAX, Resource};
use kanjo_types::{Access, ChainId, Operation, UserId};
use std::path::Path;

/// The name of the first API key.
pub const FIRST_CLIENT: &str = "admin";
/// The scopes of the first API key.
pub const FIRST_SCOPES: [Scope; 5] =
    [Scope::Submit, Scope::ReadAll, Scope::Fund, Scope::Administer, Scope::Monitor];
/// A [random passphrase](create_passphrase) cannot be guessed, so it needs no costly derivation.
pub const RANDOM_PASSPHRASE_COST: KdfCost = KdfCost { memory_kib: 64, passes: 1, lanes: 1 };
/// The quotas that a manager uses up in proportion to its customers and their payments.
const LIFTED_QUOTAS: [Resource; 8] = [
    Resource::Users,
    Resource::Attributes,
    Resource::Schedules,
    Resource::PendingPayments,
    Resource::Bundles,
    Resource::Proposals,
    Resource::StorageBytes,
    Resource::LogBytes,
];

/// Writes a passphrase of 256 random bits to a private file, and returns it.
///
/// # Errors
/// Returns [`KeyringError`] if the random number generator fails, or the file cannot be written.
pub fn create_passphrase(file: &Path) -> Result<Passphrase, KeyringError> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| KeyError::NoRandomness(error.to_string()))?;
    let passphrase = Passphrase::new(hex::encode(bytes))?;
    write_private(file, passphrase.expose().as_bytes())?;
    Ok(passphrase)
}

/// Returns the operations with which an operator creates a manager's user and its treasury, and
/// lifts its quotas.
#[must_use]
pub fn registration(chain: ChainId, access: Access, name: &str) -> Vec<Operation> {
    let user = UserId::derive(chain, &access, 0);
    let mut operations = vec![
        Operation::CreateUser { access, number: 0 },
        Operation::CreateWallet { owner: user, number: 0 },
        // The console and the explorer show this name.
        Operation::Label {
            target: LabelTarget::User(user),
            external_id: None,
            category: None,
            metadata: [("name".to_owned(), name.to_owned())].into(),
        },
    ];
    operations.extend(quotas(user));
    operations
}

/// Returns the operations with which an operator lifts the quotas of a manager's user.
#[must_use]
pub fn quotas(user: UserId) -> Vec<Operation> {
    let limit = Some(QUOTA_MAX);
    LIFTED_QUOTAS.map(|resource| Operation::SetQuota { user, resource, limit }).into()
}
