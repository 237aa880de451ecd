//! Administration of a running server's credentials, on behalf of a client.
//!
//! # Invariants
//! - No privilege escalation: a new key has only scopes and users whose rights its creator has,
//!   and does not outlive its creator's credential.
//! - The credentials of members and gateways are neither created nor revoked here.
//! - The file always keeps room to record the revocation of every key in it.
//! - A change takes the same lock as `kanjo api-key`, so neither loses the other's changes.

use crate::files::FILE_BYTES_MAX;
use crate::{AuthError, Credential, Credentials, Gate, Principal, Scope, now_ms};
use std::fs::File;

/// The size of the file, in bytes, from which no key is added to it here.
const FULL_BYTES: u64 = FILE_BYTES_MAX / 4;

/// The reason why a server's credentials were not changed.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The new key would have this scope, which its creator lacks or cannot pass on.
    #[error("This credential cannot grant the scope '{}'; use 'kanjo api-key create'.", .0.name())]
    Scope(Scope),
    /// The new key would read the private tables of a user for whom its creator does not read.
    #[error(
        "A key for other users than the credential's own needs the scope 'replicate' to create."
    )]
    User,
    /// The new key would be valid for longer than its creator's credential.
    #[error("A key cannot be valid for longer than the credential that creates it.")]
    Lifetime,
    /// The credential belongs to a member or a gateway.
    #[error("A member or gateway uses this credential; revoke it with 'kanjo api-key revoke'.")]
    Service,
    /// No credential has the name.
    #[error("This server has no credential of this name.")]
    Unknown,
    /// The new key would never be valid.
    #[error("The time of expiry has passed already.")]
    Expired,
    /// The credential is invalid, or the file cannot be read or written.
    #[error(transparent)]
    File(#[from] AuthError),
}

impl Gate {
    /// Adds a credential that `creator` has asked for. Blocks on the file system.
    ///
    /// # Errors
    /// Returns [`AdminError`]; nothing has changed.
    pub fn create_credential(
        &self,
        creator: &Principal,
        new: Credential,
    ) -> Result<(), AdminError> {
        let is_denied = |scope: &Scope| *scope == Scope::Proxy || !creator.has(*scope);
        if let Some(scope) = Vec::from(new.scopes).into_iter().find(is_denied) {
            return Err(AdminError::Scope(scope));
        }
        if !creator.has(Scope::Replicate)
            && !new.users.iter().all(|it| creator.users().contains(it))
        {
            return Err(AdminError::User);
        }
        if new.status(now_ms()) != "active" {
            return Err(AdminError::Expired);
        }
        self.edit_credentials(|file| {
            // The creator may have been revoked while it was sending the request's body.
            let own = creator.name().and_then(|name| file.named(name));
            let outlasts_new = |own: &Credential| {
                own.revoked_ms.is_none()
                    && own.expires_ms.is_none_or(|end| new.expires_ms.is_some_and(|it| it <= end))
            };
            if !creator.is_local() && !own.is_some_and(outlasts_new) {
                return Err(AdminError::Lifetime);
            }
            let size = self.credentials_path().and_then(|path| path.metadata().ok());
            if size.is_some_and(|it| it.len() >= FULL_BYTES) {
                let problem = "the credentials file is too large; remove revoked keys from it";
                return Err(AuthError::Credential { name: new.name, problem }.into());
            }
            Ok(file.add(new)?)
        })
    }

    /// Revokes a client's credential, unless it is revoked already, and returns it. Blocks on the
    /// file system.
    ///
    /// # Errors
    /// Returns [`AdminError`]; nothing has changed.
    pub fn revoke_credential(&self, name: &str) -> Result<Credential, AdminError> {
        self.edit_credentials(|file| {
            if file.named(name).is_some_and(|it| it.scopes.has(Scope::Proxy)) {
                return Err(AdminError::Service);
            }
            file.revoke(name, now_ms());
            file.named(name).cloned().ok_or(AdminError::Unknown)
        })
    }

    fn edit_credentials<T>(
        &self,
        edit: impl FnOnce(&mut Credentials) -> Result<T, AdminError>,
    ) -> Result<T, AdminError> {
        let path = self.credentials_path().ok_or(AdminError::Unknown)?;
        // Replacing a link would detach this server from a file that it shares with others.
        let path = path
            .canonicalize()
            .or_else(|_| std::path::absolute(path))
            .map_err(AuthError::io(path))?;
        let parent = path.parent().unwrap_or(&path);
        let _lock = File::open(parent)
            .and_then(|dir| dir.lock().map(|()| dir))
            .map_err(AuthError::io(parent))?;
        let mut file = Credentials::read(&path)?;
        let edited = edit(&mut file)?;
        file.write(&path)?;
        // Records the change now, between the request and its result in the audit log.
        self.maintain();
        Ok(edited)
    }
}
