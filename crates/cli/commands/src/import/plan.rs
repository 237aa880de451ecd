//! An import as the ledger sees it: the wallets of its accounts, what is written already, and the
//! operations of the rest.

use super::batch::{Batch, Part, Phase, divide, entries_of};
use super::looks::Looks;
use super::source::{Account, Entry, Source};
use super::table::Problems;
use kanjo_api::TokenView;
use kanjo_api::accounts::UserSummary;
use kanjo_api::books::BooksView;
use kanjo_cli_kit::context::Session;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::keyring::parties;
use kanjo_cli_kit::submit::access_of;
use kanjo_client::Client;
use kanjo_client::Optional as _;
use kanjo_types::hash::{TAG_ITEM, digest_of};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::Side;
use kanjo_types::label::{LabelKind, LabelTarget};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Access, ChainId, Date, Hash, Operation, TransactionId, UserId, WalletId};
use std::collections::{BTreeMap, HashMap, HashSet};

/// Whether an account is on the ledger.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// A customer who is yet to be created.
    New,
    /// A customer whom an earlier run of this import has created.
    Imported,
    Existing,
    /// A name that stands for nothing, which is reported as a problem.
    Unknown,
}

/// Where an account's entries go.
#[derive(Clone, Copy)]
pub(super) struct Target {
    pub presence: Presence,
    pub owner: UserId,
    /// The number from which a new customer's id is derived.
    pub number: u64,
    pub wallet: WalletId,
    pub needs_classifying: bool,
}

/// A transaction, and its place on the ledger.
#[derive(Clone, Copy)]
pub(super) struct Recorded {
    pub id: TransactionId,
    pub height: u64,
    pub position: u32,
}

/// The files of an import, matched with a ledger.
pub(super) struct Plan {
    pub client: Client,
    /// Whether the credential may read raw blocks.
    pub reads_blocks: bool,
    pub chain: ChainId,
    pub token: TokenView,
    pub books: BooksView,
    /// The author of all transactions, and so the customers' sponsor.
    pub sponsor: UserId,
    pub sponsor_access: Access,
    pub signers: Vec<UserId>,
    pub source: Source,
    /// The digest of the files. It stays off the ledger, because the customers' ids follow from it.
    pub secret: Hash,
    /// The normal sides of the chart's categories and of those in the files.
    pub sides: BTreeMap<String, Side>,
    /// One for each account.
    pub targets: Vec<Target>,
    pub batches: Vec<Batch>,
    /// For each batch with entries, the transaction that has written it.
    pub written: Vec<Option<Recorded>>,
}

/// Returns a number of 47 bits, above zero.
pub(super) fn number_from(digest: Hash) -> u64 {
    (digest.0.iter().take(6).fold(0, |number, byte| number << 8 | u64::from(*byte)) >> 1) + 1
}

impl Plan {
    /// Returns a plan without targets and progress; see [`Plan::resolve`].
    pub(super) fn new(
        session: &Session,
        token: TokenView,
        books: BooksView,
        signers: Vec<UserId>,
        source: Source,
    ) -> CliResult<Self> {
        let sponsor = *guaranteed(signers.first(), "the issuer signs");
        let defined = source.categories.iter().map(|it| (it.name.clone(), it.normal_side));
        let chart = books.categories.iter().map(|it| (it.category.clone(), it.normal_side));
        Ok(Self {
            client: session.client.clone(),
            reads_blocks: session.client.identity()?.scopes.iter().any(|it| it == "replicate"),
            chain: session.status.chain,
            sponsor,
            sponsor_access: access_of(&session.client, sponsor)?,
            signers,
            secret: source.digest(token.id),
            sides: defined.chain(chart).collect(),
            targets: Vec::new(),
            batches: divide(&source),
            written: Vec::new(),
            token,
            books,
            source,
        })
    }

    /// Returns the digest by which the ledger knows these files.
    pub(super) fn digest(&self) -> Hash {
        digest_of(TAG_ITEM, &self.secret)
    }

    /// Returns the number by which the ledger tells this import from others. It depends on the
    /// sponsor, as the markers do that keep a batch from being written twice.
    pub(super) fn number(&self) -> u64 {
        number_from(digest_of(TAG_ITEM, &(self.secret, self.sponsor)))
    }

    pub(super) fn account(&self, index: usize) -> (&Account, Target) {
        let found = self.source.accounts.get(index).zip(self.targets.get(index).copied());
        guaranteed(found, "every account has a target")
    }

    pub(super) fn entries(&self, part: &Part) -> &[Entry] {
        guaranteed(self.source.entries.get(part.entries.clone()), "a part has its entries")
    }

    pub(super) fn history(&self, account: usize) -> &[Entry] {
        self.entries(&Part { account, entries: entries_of(&self.source, account) })
    }

    pub(super) fn is_written(&self, batch: &Batch) -> bool {
        self.written.get(batch.number).is_some_and(Option::is_some)
    }

    /// Returns the keys of a new customer: its own, or else the sponsor's, as in a Wallets Manager.
    pub(super) fn access(&self, account: &Account) -> Access {
        account
            .key
            .as_deref()
            .map_or_else(|| self.sponsor_access.clone(), |key| Access::Single(*key))
    }

    /// Finds each account's wallet, and the batches that are written.
    pub(super) fn resolve(&mut self, session: &Session, problems: &mut Problems) -> CliResult {
        let (mut numbers, mut own_keys) = (HashSet::new(), HashMap::new());
        for (index, account) in self.source.accounts.iter().enumerate() {
            // A predictable number would let a stranger register the user first.
            let derived = |attempt: u64| {
                number_from(digest_of(TAG_ITEM, &(self.secret, index as u64, attempt)))
            };
            let free = || (0..).map(derived).find(|it| numbers.insert(*it)).unwrap_or_default();
            let number = account.key.is_none().then(free).unwrap_or_default();
            let owner = UserId::derive(self.chain, &self.access(account), number);
            own_keys.extend(account.key.is_some().then_some((owner, index)));
            self.targets.push(Target {
                presence: if account.is_customer { Presence::New } else { Presence::Unknown },
                owner,
                number,
                wallet: WalletId::derive(self.chain, owner, 0),
                needs_classifying: account
                    .category
                    .as_ref()
                    .is_some_and(|it| *it != self.books.default_category),
            });
        }
        let looks = Looks::of(&self.source, problems);
        session
            .client
            .each_user(None, |user| self.match_user(&user, &own_keys, &looks, problems))?;
        self.source.names = HashMap::new();
        for (account, target) in self.source.accounts.iter().zip(&mut self.targets) {
            if target.presence == Presence::Unknown
                && let Ok(wallet) = session.book.wallet(&account.name)
                && let Some(view) = self.client.wallet(wallet).optional()?
            {
                *target =
                    Target { presence: Presence::Existing, owner: view.owner, wallet, ..*target };
            }
        }
        // After the users, so that a batch that lands meanwhile is not taken for existing ones.
        let written = self.batches.iter().map(|batch| self.find_marker(batch));
        self.written = written.collect::<CliResult<_>>()?;
        Ok(())
    }

    /// Notes a registered user, if it has the external id or the key of an account.
    fn match_user(
        &mut self,
        user: &UserSummary,
        own_keys: &HashMap<UserId, usize>,
        looks: &Looks,
        problems: &mut Problems,
    ) {
        let label = user.label.as_ref().filter(|it| it.namespace == self.sponsor);
        let external_id = label.and_then(|it| it.external_id.as_deref());
        let index = external_id.and_then(|it| self.source.names.get(it)).copied();
        if let Some((id, alike)) =
            external_id.and_then(|it| Some((it, looks.alike(&self.source, it)?)))
        {
            let reason = format!(
                "it looks the same as the customer {id:?}, who has another space or accent; name \
                 the right one by its wallet's id (that user is {})",
                user.id
            );
            problems.add(alike.origin, reason);
        }
        if let Some(other) = own_keys.get(&user.id).filter(|it| Some(**it) != index) {
            let reason = format!("its public key already belongs to the user {}", user.id);
            problems.add(self.account(*other).0.origin, reason);
        }
        let found = index.and_then(|it| self.source.accounts.get(it).zip(self.targets.get_mut(it)));
        let Some((account, target)) = found else { return };
        let is_derived = target.owner == user.id;
        if account
            .key
            .as_deref()
            .is_some_and(|key| !is_derived && user.access != Access::Single(*key))
        {
            problems.add(account.origin, format!("{:?} exists with another key", account.name));
        }
        let is_imported = is_derived && account.key.is_none();
        target.presence = if is_imported { Presence::Imported } else { Presence::Existing };
        target.needs_classifying = account.category.is_some() && !is_imported;
        (target.owner, target.wallet) = (user.id, WalletId::derive(self.chain, user.id, 0));
    }

    /// Returns the external id that a batch with entries takes, so that it is written only once.
    fn marker(&self, batch: &Batch) -> String {
        format!(
            "import-{}-{}",
            hex::encode(self.digest().0.get(..8).unwrap_or_default()),
            batch.number
        )
    }

    fn locate(&self, table: Table, key: RowKey) -> CliResult<Option<Recorded>> {
        let view = self.client.record(table, key).optional()?;
        Ok(view.map(|it| Recorded {
            id: it.transaction_id,
            height: it.height,
            position: it.position,
        }))
    }

    fn find_marker(&self, batch: &Batch) -> CliResult<Option<Recorded>> {
        let key = RowKey::external_id(LabelKind::Payment, &self.marker(batch), self.sponsor);
        if batch.entries == 0 { Ok(None) } else { self.locate(Table::ExternalIds, key) }
    }

    /// Returns the transaction in which another run has written a batch meanwhile.
    pub(super) fn find(&self, batch: &Batch) -> CliResult<Option<Recorded>> {
        let mut targets = batch.parts.iter().map(|part| self.account(part.account).1);
        match targets.find(|it| it.presence == Presence::New).filter(|_| batch.entries == 0) {
            Some(created) => self.locate(Table::Wallets, RowKey::wallet(created.wallet)),
            None => self.find_marker(batch),
        }
    }

    /// Returns the operations that add the files' categories that are not in the chart.
    pub(super) fn definitions(&self) -> Vec<Operation> {
        let is_new = |name: &str| self.books.categories.iter().all(|it| it.category != name);
        let new = self.source.categories.iter().filter(|it| is_new(&it.name));
        let token = self.token.id;
        new.map(|it| Operation::DefineCategory {
            token,
            category: it.name.clone(),
            normal_side: it.normal_side,
        })
        .collect()
    }

    /// Appends the operations that create and classify an account, as far as that is needed.
    fn push_setup(&self, index: usize, operations: &mut Vec<Operation>) {
        let (account, Target { presence, owner, number, wallet, needs_classifying }) =
            self.account(index);
        if presence == Presence::New {
            operations.extend([
                Operation::CreateUser { access: self.access(account), number },
                Operation::CreateWallet { owner, number: 0 },
                label(LabelTarget::User(owner), account.name.clone()),
            ]);
        }
        if let Some(category) = account.category.as_ref().filter(|_| needs_classifying) {
            // A new customer's category also covers the history that a later import adds.
            let since = if presence == Presence::New {
                self.books.closed_through.map_or(Some(Date::MIN), |it| it.plus_days(1))
            } else {
                self.history(index).first().map(|it| it.entry.date)
            };
            let (token, category) = (self.token.id, category.clone());
            operations.push(Operation::Classify { token, wallet, category, since });
        }
    }

    /// Returns the operations of a batch; none if it has nothing to do.
    pub(super) fn operations(&self, batch: &Batch) -> Vec<Operation> {
        let debited = batch.parts.iter().filter(|_| batch.phase == Phase::Debits);
        let owners = debited.map(|part| self.account(part.account).1.owner);
        let parties = parties(self.sponsor, self.signers.iter().copied().chain(owners));
        let mut operations = Vec::from_iter(parties);
        let (declared, mut marked) = (operations.len(), None);
        for part in &batch.parts {
            if batch.phase == Phase::Accounts {
                self.push_setup(part.account, &mut operations);
            }
            if !part.entries.is_empty() {
                marked = marked.or(Some(operations.len() as u32));
                operations.push(Operation::ImportEntries {
                    token: self.token.id,
                    wallet: self.account(part.account).1.wallet,
                    entries: self.entries(part).iter().map(|it| it.entry.clone()).collect(),
                    import: self.number(),
                });
            }
        }
        operations.extend(marked.map(|it| label(LabelTarget::Operation(it), self.marker(batch))));
        if operations.len() == declared { Vec::new() } else { operations }
    }
}

fn label(target: LabelTarget, external_id: String) -> Operation {
    Operation::Label {
        target,
        external_id: Some(external_id),
        category: None,
        metadata: BTreeMap::new(),
    }
}
