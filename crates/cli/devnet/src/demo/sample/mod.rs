//! The sample economy of `kanjo dev --sample`: customers, shops, compliance officers and banks, who
//! keep paying while the node runs.
//!
//! Everything is an ordinary signed transaction through the HTTP API. The keys are in the home
//! directory, so a person can act as anyone in the sample.

mod activity;
mod setup;

use super::scenario::{SplitMix64, require_success};
use kanjo_api::SubmitOutcome;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::note;
use kanjo_client::keys::{KeyError, KeyFile, Protection};
use kanjo_client::{Client, TransactionBuilder, now_ms};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Access, ChainId, Operation, TokenId, TransactionId, UserId, WalletId};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

/// The e-money token: it has a fee, and two officers together can freeze and reverse.
pub const EMONEY: &str = "EJPY";
/// The second token, which has cents.
const DOLLAR: &str = "USD";

/// The local name and the displayed name of each customer.
const CUSTOMERS: [(&str, &str); 12] = [
    ("aiko", "Aiko Tanaka"),
    ("haruto", "Haruto Sato"),
    ("yui", "鈴木 結衣"),
    ("ren", "Ren Takahashi"),
    ("mei", "Mei Watanabe"),
    ("sota", "伊藤 颯太"),
    ("emma", "Emma Larsen"),
    ("noah", "Noah Okafor"),
    ("priya", "Priya Nair"),
    ("lucas", "Lucas Moreau"),
    ("sofia", "Sofía Reyes"),
    ("minjun", "Min-jun Park"),
];
/// The names of each shop, what it sells, and its typical price in yen.
const SHOPS: [(&str, &str, &str, u64); 6] = [
    ("cafe", "Café Komorebi", "Coffee", 550),
    ("grocer", "Midori Grocery", "Groceries", 2_400),
    ("ramen", "らーめん 一番", "Lunch", 1_100),
    ("railway", "Tozai Railway", "Fare", 280),
    ("bookshop", "Aozora Books", "Books", 1_800),
    ("hotel", "Hotel Sazanami", "Room", 14_000),
];
const OFFICERS: [(&str, &str); 2] = [("maker", "Officer Kimura"), ("checker", "Officer Hayashi")];
const BANKS: [(&str, &str); 3] =
    [("north-bank", "North Bank"), ("harbor-bank", "Harbor Bank"), ("summit-bank", "Summit Bank")];
/// A customer whose wallet is frozen, and who therefore takes no part in the activity.
const SUSPECT: (&str, &str) = ("taro", "Taro Yamada");

/// A user of the sample, with its first wallet.
struct Member {
    /// The name of its key, and its name in the address book.
    name: &'static str,
    title: &'static str,
    key: SecretKey,
    user: UserId,
    wallet: WalletId,
}

impl Member {
    /// Loads the member's key, or generates an unencrypted one.
    fn load(ctx: &Context, chain: ChainId, names: (&'static str, &'static str)) -> CliResult<Self> {
        let ((name, title), store) = (names, ctx.home.keys());
        let file = match store.load(name) {
            Err(KeyError::Unknown { .. }) => {
                let file = KeyFile::generate(name, KeyKind::Ed25519, Protection::Plain)?;
                store.save(&file)?;
                file
            }
            loaded => loaded?,
        };
        let user = UserId::derive(chain, &Access::Single(file.public()), 0);
        let wallet = WalletId::derive(chain, user, 0);
        Ok(Self { name, title, key: ctx.unlock(&file)?, user, wallet })
    }
}

/// The members of the sample, and their connection to the node.
struct Economy {
    client: Client,
    chain: ChainId,
    operator: Member,
    customers: [Member; CUSTOMERS.len()],
    shops: [Member; SHOPS.len()],
    officers: [Member; OFFICERS.len()],
    banks: [Member; BANKS.len()],
    suspect: Member,
}

/// The numbers of the sample's tokens.
#[derive(Clone, Copy)]
struct Tokens {
    yen: TokenId,
    dollar: TokenId,
}

impl Economy {
    fn load(ctx: &Context, client: Client, chain: ChainId) -> CliResult<Self> {
        Ok(Self {
            client,
            chain,
            operator: Member::load(ctx, chain, ("operator", "Sakura Pay"))?,
            customers: members(ctx, chain, CUSTOMERS)?,
            shops: members(ctx, chain, SHOPS.map(|(name, title, ..)| (name, title)))?,
            officers: members(ctx, chain, OFFICERS)?,
            banks: members(ctx, chain, BANKS)?,
            suspect: Member::load(ctx, chain, SUSPECT)?,
        })
    }

    /// Returns the sample's tokens, if they have been created.
    fn tokens(&self) -> CliResult<Option<Tokens>> {
        let (yen, dollar) =
            (self.client.token_by_symbol(EMONEY)?, self.client.token_by_symbol(DOLLAR)?);
        Ok(yen.zip(dollar).map(|(yen, dollar)| Tokens { yen: yen.id, dollar: dollar.id }))
    }

    /// Submits a transaction, which the ledger may reject.
    fn attempt(&self, author: &Member, operations: Vec<Operation>) -> CliResult<SubmitOutcome> {
        let draft = TransactionBuilder::new(self.chain, author.user).operations(operations);
        Ok(self.client.submit(&draft.sign(&author.key)?)?)
    }

    /// Submits a transaction that must succeed.
    fn run(&self, author: &Member, operations: Vec<Operation>) -> CliResult<TransactionId> {
        require_success(self.attempt(author, operations)?)
    }
}

fn members<const N: usize>(
    ctx: &Context,
    chain: ChainId,
    names: [(&'static str, &'static str); N],
) -> CliResult<[Member; N]> {
    let members = names.into_iter().map(|names| Member::load(ctx, chain, names));
    let members = members.collect::<CliResult<Vec<_>>>()?;
    Ok(kanjo_types::invariant::guaranteed(members.try_into().ok(), "one member per name"))
}

/// A running sample economy. It stops when it is dropped.
pub struct Sample {
    stop: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Sample {
    /// Creates the economy unless the ledger has it, and starts its payments.
    ///
    /// # Errors
    /// Fails if the home directory lacks the operator's key, or the ledger rejects the setup.
    pub fn start(ctx: &Context, client: Client, chain: ChainId) -> CliResult<Self> {
        let economy = Economy::load(ctx, client, chain)?;
        let tokens = match economy.tokens()? {
            Some(tokens) => tokens,
            None => economy.create(ctx).map_err(|error| {
                error.hint("the sample needs a ledger without its names; choose a new --data DIR")
            })?,
        };
        let (stop, stopped) = mpsc::channel();
        let work = move || {
            let (mut rng, mut pause) = (SplitMix64(now_ms()), Duration::ZERO);
            while stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                pause = match economy.act(tokens, &mut rng) {
                    Ok(()) => activity::pause(now_ms(), &mut rng),
                    Err(error) => {
                        note(&format!(
                            "warning: the sample pauses for a minute: {}",
                            error.message
                        ));
                        Duration::from_secs(60)
                    }
                };
            }
        };
        let thread = std::thread::Builder::new().name("kanjo-sample".to_owned()).spawn(work);
        Ok(Self { stop, thread: Some(thread.map_err(|error| CliError::new("sample", error))?) })
    }
}

impl Drop for Sample {
    fn drop(&mut self) {
        // Both fail only if the thread has panicked, which it has reported.
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
