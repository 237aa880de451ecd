//! Changes to a running server's credentials: by a client, by another server, and by the server
//! itself for the members of its cluster.
//!
//! # Invariants
//! - No privilege escalation: a new key has only scopes, users and zones whose rights its creator
//!   has, and it expires or is revoked no later than its creator's credential.
//! - No client creates or revokes the credential of a member or a gateway.

use crate::credentials::is_name;
use crate::store::{Changes, Cursor, Index, SET_BYTES_MAX};
use crate::{ApiKey, AuthError, Credential, Gate, Principal, Scope, Scopes, now_ms};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The size of the credentials, in bytes, from which no client adds a key. The rest is for the
/// operators of nodes.
const FULL_BYTES: usize = SET_BYTES_MAX / 2;

/// The reason why a server's credentials were not changed.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The new key would have this scope, which its creator lacks or cannot pass on.
    #[error("This credential cannot grant the scope '{}'; use 'kanjo api-key create --data'.", .0.name())]
    Scope(Scope),
    /// The new key would read the private tables of a user for whom its creator does not read.
    #[error(
        "A key for other users than the credential's own needs the scope 'replicate' to create."
    )]
    User,
    /// The new key would read a zone that its creator does not read.
    #[error(
        "A key for other zones than the credential's own needs the scope 'read-all' to create."
    )]
    Zone,
    /// The client's own credential was revoked while its request was under way.
    #[error("The credential that makes this request has been revoked.")]
    Revoked,
    /// The new key would be valid for longer than its creator's credential.
    #[error("A key cannot be valid for longer than the credential that creates it.")]
    Lifetime,
    /// The credential belongs to a member or a gateway.
    #[error(
        "A member or gateway uses this credential; revoke it with 'kanjo api-key revoke --data'."
    )]
    Service,
    /// No credential has the name.
    #[error("There is no credential of this name.")]
    Unknown,
    /// The new key would never be valid.
    #[error("The time of expiry has passed already.")]
    Expired,
    /// The credential is invalid, or the file cannot be read or written.
    #[error(transparent)]
    File(#[from] AuthError),
}

/// Returns the credential of `client`, or `None` for one of the node's own keys.
fn own<'a>(index: &'a Index, client: &Principal) -> Result<Option<&'a Credential>, AdminError> {
    if client.is_local() {
        return Ok(None);
    }
    let own = client.name().and_then(|name| index.set.named(name));
    own.filter(|it| it.revoked_ms.is_none()).map(Some).ok_or(AdminError::Revoked)
}

/// Every method that changes the credentials blocks on the file system.
impl Gate {
    fn update<E: From<AuthError>>(
        &self,
        origin: Option<&str>,
        change: impl FnOnce(&Index) -> Result<Vec<Credential>, E>,
    ) -> Result<[Arc<Index>; 2], E> {
        let _ = self.credentials();
        let origin = origin.map(|name| format!(", from {name}")).unwrap_or_default();
        self.store.update(change, |line| self.record_change(line + &origin))
    }

    /// Adds a credential that `creator` has asked for, and returns it.
    ///
    /// # Errors
    /// Returns [`AdminError`].
    pub fn create_credential(
        &self,
        creator: &Principal,
        mut new: Credential,
    ) -> Result<Credential, AdminError> {
        let is_denied = |scope: &Scope| *scope == Scope::Proxy || !creator.has(*scope);
        if let Some(scope) = Vec::from(new.scopes).into_iter().find(is_denied) {
            return Err(AdminError::Scope(scope));
        }
        if !creator.has(Scope::Replicate)
            && !new.users.iter().all(|it| creator.users().contains(it))
        {
            return Err(AdminError::User);
        }
        if !creator.has(Scope::ReadAll)
            && !new.zones.iter().all(|it| creator.viewer().zones.contains(it))
        {
            return Err(AdminError::Zone);
        }
        if new.status(now_ms()) != "active" {
            return Err(AdminError::Expired);
        }
        self.update(None, |index| {
            let own = own(index, creator)?;
            let end_ms = own.and_then(|own| own.expires_ms);
            if end_ms.is_some_and(|end_ms| new.expires_ms.is_none_or(|it| it > end_ms)) {
                return Err(AdminError::Lifetime);
            }
            if index.bytes >= FULL_BYTES {
                return Err(AuthError::TooManyCredentials.into());
            }
            let entry = self.entry_of_local_key(creator);
            let name = entry.as_ref().map(|it| &*it.name).or(creator.name());
            new.created_by = name.map(str::to_owned);
            index.set.check_new(&new)?;
            let entry = entry.filter(|it| index.set.named(&it.name).is_none());
            Ok(entry.into_iter().chain([new.clone()]).collect())
        })?;
        Ok(new)
    }

    /// Checks that `created` still has its name, which another member may have given out too.
    ///
    /// # Errors
    /// Returns [`AdminError::File`] if an older key has taken it.
    pub fn confirm_credential(&self, created: &Credential) -> Result<(), AdminError> {
        let index = self.store.index();
        match index.set.named(&created.name) {
            Some(found) if found.fingerprint == created.fingerprint => Ok(()),
            _ => Ok(index.set.check_new(created)?),
        }
    }

    /// Revokes a client's credential and all that it has created, at the request of `client`.
    /// Returns it, and the names of the others that were not revoked before.
    ///
    /// # Errors
    /// Returns [`AdminError`]. If the file cannot be written, the revocation holds until a restart.
    pub fn revoke_credential(
        &self,
        client: &Principal,
        name: &str,
    ) -> Result<(Credential, Vec<String>), AdminError> {
        let [before, after] = self.update(None, |index| {
            own(index, client)?;
            match index.set.named(name).ok_or(AdminError::Unknown)? {
                found if found.scopes.has(Scope::Proxy) => Err(AdminError::Service),
                found => Ok(vec![found.revoked(now_ms())]),
            }
        })?;
        let revoked = after.set.named(name).cloned().ok_or(AdminError::Unknown)?;
        Ok((revoked, after.set.revoked_besides(name, &before.set)))
    }

    /// Returns a page of the credentials that have changed after `cursor`.
    #[must_use]
    pub fn credential_changes(&self, cursor: Cursor) -> Changes {
        let _ = self.credentials();
        self.store.changes(cursor)
    }

    /// Merges the copies that the server `origin` has sent.
    ///
    /// # Errors
    /// Returns [`AuthError`] if one is invalid, the set is full, or it cannot be saved. The
    /// revocations among the valid ones are in effect nevertheless.
    pub fn merge_credentials(
        &self,
        origin: &str,
        mut copies: Vec<Credential>,
    ) -> Result<(), AuthError> {
        let mut invalid = None;
        copies.retain(|it| it.check().map_err(|error| invalid = Some(error)).is_ok());
        self.update::<AuthError>(Some(origin), |_| Ok(copies))?;
        invalid.map_or(Ok(()), Err)
    }

    /// Revokes the keys that any of the `removed` members has held.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the revocations cannot be saved.
    pub fn revoke_members(&self, removed: &BTreeSet<String>) -> Result<(), AuthError> {
        let revoke = |index: &Index| {
            let active = index.set.all().iter().filter(|it| it.revoked_ms.is_none());
            let held = active.filter(|it| !it.members.is_disjoint(removed));
            Ok(held.map(|it| it.revoked(now_ms())).collect())
        };
        self.update(None, revoke).map(drop)
    }

    /// Returns the key with which the member `name` calls the others, and its credential.
    ///
    /// That is the key in `service.key`, which is marked as held by this member. If there is none,
    /// or it is revoked or shared with other members, the member registers one that it derives from
    /// `secret`. So one member's removal never costs another its key.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the set is full or cannot be saved.
    pub fn member_key(
        &self,
        name: &str,
        secret: &[u8; 32],
    ) -> Result<(ApiKey, Credential), AuthError> {
        let members = BTreeSet::from([name.to_owned()]);
        let is_own = |it: &Credential| it.status(now_ms()) == "active" && it.members == members;
        let given = |index: &Index| {
            let key = self.service().api_key.clone()?;
            index.find(&key.fingerprint()).cloned().map(|credential| (key, credential))
        };
        let claim = |index: &Index| {
            let claimed = given(index).map(|(_, it)| Credential { members: members.clone(), ..it });
            Ok::<_, AuthError>(Vec::from_iter(claimed))
        };
        let [_, index] = self.update(None, claim)?;
        if let Some(given) = given(&index).filter(|(_, credential)| is_own(credential)) {
            return Ok(given);
        }
        let label = Some(name).filter(|it| it.len() <= 48 && is_name(it)).unwrap_or("node");
        for generation in 2..index.set.all().len() + 3 {
            let name = format!("member-{label}@{generation}");
            let key = ApiKey::derive(secret, &name);
            match index.set.named(&name) {
                Some(old) if old.fingerprint == key.fingerprint() && is_own(old) => {
                    return Ok((key, old.clone()));
                }
                Some(_) => {}
                None => {
                    let new = Credential::new(&name, key.fingerprint(), Scopes::service());
                    let new = Credential { members, ..new };
                    self.update(None, |_| Ok::<_, AuthError>(vec![new.clone()]))?;
                    return Ok((key, new));
                }
            }
        }
        Err(AuthError::TooManyCredentials)
    }
}
