//! Signing for commands that send many transactions, and so must unlock each key only once.

use crate::context::{Context, Session};
use crate::error::{CliError, CliResult};
use crate::submit::{DRAFT_VALID_FOR, access_of, fit_validity};
use kanjo_client::keys::KeyFile;
use kanjo_client::{Cosigning, Signer, TransactionBuilder, VALID_FOR_DEFAULT};
use kanjo_types::signature::SecretKey;
use kanjo_types::{Access, ChainId, Operation, SignedTransaction, UserId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The local keys, and the users for whom they sign.
pub struct Keyring {
    chain: ChainId,
    valid_for: Duration,
    /// Whether the transactions are signed elsewhere, so that no key must be here.
    is_for_drafts: bool,
    locked: Vec<KeyFile>,
    unlocked: Vec<SecretKey>,
    users: BTreeMap<UserId, Access>,
}

impl Keyring {
    /// Loads the named keys, or without names those of the home directory. Unlocks none.
    pub fn new(ctx: &Context, session: &Session, names: &[String]) -> CliResult<Self> {
        let named = names.iter().map(|name| ctx.key(name)).collect::<CliResult<_>>()?;
        Ok(Self {
            chain: session.status.chain,
            valid_for: fit_validity(session, VALID_FOR_DEFAULT),
            is_for_drafts: false,
            locked: if names.is_empty() { ctx.home.keys().list()? } else { named },
            unlocked: Vec::new(),
            users: BTreeMap::new(),
        })
    }

    /// Returns a keyring without keys, which accepts every user and makes only drafts.
    pub fn for_drafts(session: &Session) -> Self {
        Self {
            chain: session.status.chain,
            valid_for: fit_validity(session, DRAFT_VALID_FOR),
            is_for_drafts: true,
            locked: Vec::new(),
            unlocked: Vec::new(),
            users: BTreeMap::new(),
        }
    }

    /// Adds a user with the given keys, unless too few of them are here. Returns whether it did.
    pub fn add(&mut self, user: UserId, access: Access) -> bool {
        let is_here = |key: &&_| {
            self.locked.iter().any(|it| it.public() == **key)
                || self.unlocked.iter().any(|it| it.public() == **key)
        };
        let can_sign = self.is_for_drafts
            || access.keys().iter().filter(is_here).count() >= access.threshold().into();
        if can_sign {
            self.users.insert(user, access);
        }
        can_sign
    }

    /// Like [`Keyring::add`], with the keys that the user has on the ledger.
    pub fn add_registered(&mut self, session: &Session, user: UserId) -> CliResult<bool> {
        Ok(self.users.contains_key(&user) || self.add(user, access_of(&session.client, user)?))
    }

    /// Adds users who must all be able to sign.
    pub fn require(&mut self, session: &Session, users: &[UserId]) -> CliResult {
        for user in users {
            if !self.add_registered(session, *user)? {
                let name = session.user_label(*user);
                return Err(CliError::new(
                    "no_key",
                    format!("{name} must sign, but has no key here"),
                )
                .hint("name every key with --key, or collect the signatures with --draft PATH"));
            }
        }
        Ok(())
    }

    /// Unlocks the keys of the users who have been added.
    pub fn unlock(&mut self, ctx: &Context) -> CliResult {
        for file in std::mem::take(&mut self.locked) {
            if self.users.values().any(|access| access.keys().contains(&file.public())) {
                self.unlocked.push(ctx.unlock(&file)?);
            } else {
                self.locked.push(file);
            }
        }
        Ok(())
    }

    /// Returns the unsigned transaction of operations that begin with the [`parties`] of `author`.
    pub fn draft(&self, author: UserId, operations: Vec<Operation>) -> CliResult<Cosigning> {
        let builder = TransactionBuilder::new(self.chain, author).valid_for(self.valid_for);
        let body = builder.operations(operations).body()?;
        let users = std::iter::once(&author).chain(body.parties());
        let signer =
            |user: &UserId| Some(Signer { user: *user, access: self.users.get(user)?.clone() });
        let signers = users.filter_map(signer).collect();
        Ok(Cosigning::with_signers(body, signers)?)
    }

    /// Signs such a transaction.
    pub fn sign(&self, author: UserId, operations: Vec<Operation>) -> CliResult<SignedTransaction> {
        let mut cosigning = self.draft(author, operations)?;
        for key in &self.unlocked {
            if cosigning.unsigned_keys().contains(&key.public()) {
                cosigning.sign(key)?;
            }
        }
        Ok(cosigning.finish()?)
    }
}

/// Returns the operation that declares the signers other than `author`, if there are any.
pub fn parties(author: UserId, signers: impl IntoIterator<Item = UserId>) -> Option<Operation> {
    let users: BTreeSet<UserId> = signers.into_iter().filter(|user| *user != author).collect();
    (!users.is_empty()).then(|| Operation::Parties { users: users.into_iter().collect() })
}
