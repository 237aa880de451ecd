//! SQL roles: names for ledger users, with the custodial keys that the server holds for them.

use kanjo_custody::SigningKey;
use kanjo_types::UserId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A role. A client that connects under its name acts as the given ledger user.
#[derive(Clone)]
pub struct Role {
    /// The ledger user.
    pub user: UserId,
    /// The key that signs the user's transactions. Without one, the role is read-only.
    pub key: Option<Arc<SigningKey>>,
}

impl std::fmt::Debug for Role {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let signs = self.key.is_some();
        f.debug_struct("Role").field("user", &self.user).field("signs", &signs).finish()
    }
}

/// The roles of an SQL service. A client with any other name can read only public data.
#[derive(Debug, Clone, Default)]
pub struct Roles(BTreeMap<String, Role>);

impl Roles {
    /// Adds a role, replacing any role of the same name.
    pub fn add(&mut self, name: impl Into<String>, role: Role) {
        self.0.insert(name.into(), role);
    }

    /// Returns the role with the given name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Role> {
        self.0.get(name)
    }

    /// Returns the ledger user of a role.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<UserId> {
        self.get(name).map(|role| role.user)
    }

    /// Returns the names of all roles.
    #[must_use]
    pub fn names(&self) -> Vec<&str> {
        self.0.keys().map(String::as_str).collect()
    }

    /// Returns the name of a role that acts as `user`, or else the user's id.
    pub(crate) fn name_or_id(&self, user: UserId) -> String {
        self.name_of(user).map_or_else(|| user.to_string(), str::to_owned)
    }

    /// Returns the name of a role that acts as `user`, if there is one.
    #[must_use]
    pub fn name_of(&self, user: UserId) -> Option<&str> {
        self.0.iter().find(|(_, role)| role.user == user).map(|(name, _)| name.as_str())
    }
}
