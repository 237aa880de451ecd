//! Tombstones, which end a removed login on every member of a cluster.
//!
//! Each member has its own roles file, but all [share](kanjo_auth::Credentials::merge) the API's
//! credentials. A tombstone is a credential that is revoked from the start, and whose name says
//! which role was removed. It ends the logins of that name that were added before it.

use crate::roles::{RoleEntry, RoleFile};
use kanjo_auth::{ApiKey, AuthError, Credential, Credentials, Scope, Scopes, client_of};
use sha2::{Digest as _, Sha256};

/// Returns the name of a role's tombstones, up to the `@`. A role's own name can be any text.
fn tombstone_name(role: &str) -> String {
    format!("sql-login-{:.24}", hex::encode(Sha256::digest(role)))
}

/// Returns the time of the newest removal of `role`, in milliseconds since 1970.
fn removed_ms(role: &str, credentials: &Credentials) -> Option<u64> {
    let name = tombstone_name(role);
    let tombstones = credentials.all().iter().filter(|it| client_of(&it.name) == name);
    tombstones.filter_map(|it| it.revoked_ms).max()
}

/// Returns the tombstone for a removal of `role` at `now_ms`.
///
/// # Errors
/// Returns [`AuthError::Randomness`].
pub fn tombstone(role: &str, now_ms: u64) -> Result<Credential, AuthError> {
    let name = format!("{}@{now_ms}", tombstone_name(role));
    // With any other scope, it would count as a client's credential and close a development ledger.
    let scopes = Scopes::of(&[Scope::Proxy]);
    Ok(Credential::new(&name, ApiKey::generate()?.fingerprint(), scopes).revoked(now_ms))
}

/// Returns the start of the mark that says when a login was added. It is kept among the revoked
/// ids, because release 0.1.0 refuses a roles file with another field.
fn mark_of(role: &RoleEntry) -> String {
    format!("{} added ", role.password.id())
}

impl RoleFile {
    /// Adds a role at `now_ms`, which no tombstone in `credentials` and no earlier one ends.
    pub fn add(&mut self, name: &str, role: RoleEntry, credentials: &Credentials, now_ms: u64) {
        // The clock of the member that has removed it may be ahead.
        let added_ms = removed_ms(name, credentials).unwrap_or(0).max(now_ms);
        self.revoked.insert(format!("{}{added_ms}", mark_of(&role)));
        self.roles.insert(name.to_owned(), role);
    }

    fn added_ms(&self, role: &RoleEntry) -> Option<u64> {
        let mark = mark_of(role);
        self.revoked.range(mark.clone()..).next()?.strip_prefix(&mark)?.parse().ok()
    }

    /// Removes the roles that a tombstone in `credentials` ends.
    pub fn apply_tombstones(&mut self, credentials: &Credentials) {
        for (name, role) in self.roles.clone() {
            if removed_ms(&name, credentials) > self.added_ms(&role) {
                self.remove(&name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::roles::Verifier;

    #[test]
    fn a_tombstone_ends_only_the_logins_of_its_name_that_are_older() {
        let role = || RoleEntry {
            password: Verifier::from_password("secret").unwrap(),
            key: None,
            user: None,
            limits: kanjo_custody::Limits::default(),
            read_all: false,
        };
        let (mut file, mut credentials) = (RoleFile::new().unwrap(), Credentials::default());
        file.roles.insert("undated".to_owned(), role());
        for (name, added_ms) in [("older", 10), ("newer", 30), ("other", 10)] {
            file.add(name, role(), &credentials, added_ms);
        }
        credentials
            .merge(["undated", "older", "newer", "again"].map(|it| tombstone(it, 20).unwrap()));
        file.add("again", role(), &credentials, 15);
        file.apply_tombstones(&credentials);
        assert_eq!(Vec::from_iter(file.roles.keys()), ["again", "newer", "other"]);
        assert!(!credentials.has_clients());
    }
}
