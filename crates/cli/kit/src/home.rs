//! The home directory: key files, and an address book of local user and wallet names for each
//! ledger.
//!
//! ```text
//! ~/.kanjo/keys/NAME.json            key files
//! ~/.kanjo/saved-keys.json           the public keys of those that have a copy elsewhere
//! ~/.kanjo/credentials/              API keys and SQL passwords
//! ~/.kanjo/ledgers/<chain 16>.json   { version, chain, users: {name: id}, wallets: {name: id} }
//! ~/.kanjo/ledgers/<chain 64>.tokens.json   { token number: { symbol, decimals } }
//! ~/.kanjo/zones.json                { name: { chain, url, files } }
//! ```
//! Ids are specific to one chain, so each ledger has its own address book.

use crate::connect::Connection;
use crate::error::{CliError, CliResult};
use crate::secrets::Secrets;
use kanjo_client::keys::KeyStore;
use kanjo_client::zones::ZonePair;
use kanjo_runtime::files::{Readers, create_dirs};
use kanjo_types::{BridgeId, ChainId, Genesis, PublicKey, TokenId, UserId, WalletId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Default name of the operator's key, user and wallet.
pub const OPERATOR: &str = "operator";

/// The directory that holds keys and address books.
#[derive(Debug, Clone)]
pub struct Home {
    directory: PathBuf,
}

impl Home {
    /// Returns the home at `directory`.
    pub fn new(directory: PathBuf) -> Self {
        Self { directory }
    }

    /// Returns the home at `given`, or else at `KANJO_HOME`, or else at `~/.kanjo`.
    pub fn choose(given: Option<PathBuf>) -> CliResult<Self> {
        let from_env = || std::env::var_os("KANJO_HOME").filter(|v| !v.is_empty());
        let default = || std::env::home_dir().map(|home| home.join(".kanjo"));
        given
            .or_else(|| from_env().map(PathBuf::from))
            .or_else(default)
            .map(Self::new)
            .ok_or_else(|| CliError::usage("cannot determine the home directory; pass --home DIR"))
    }

    /// Returns the directory's path.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the key store.
    pub fn keys(&self) -> KeyStore {
        KeyStore::new(self.directory.join("keys"))
    }

    /// Returns the credentials for the ledgers that were created or run with this home.
    pub fn secrets(&self) -> Secrets {
        Secrets::new(self.directory.join("credentials"))
    }

    /// Returns the keys that a backup has, or of which their owner has confirmed a copy.
    pub fn saved_keys(&self) -> CliResult<BTreeSet<PublicKey>> {
        let hint = "remove the file; 'kanjo status' then asks for the keys again";
        load_or_default(&self.directory.join(SAVED_KEYS_FILE), hint)
    }

    /// Adds to the [saved keys](Self::saved_keys).
    pub fn mark_saved(&self, keys: &BTreeSet<PublicKey>) -> CliResult {
        if keys.is_subset(&self.saved_keys()?) {
            return Ok(());
        }
        let _lock = self.lock()?;
        save_atomically(&self.directory.join(SAVED_KEYS_FILE), &(keys | &self.saved_keys()?))
    }

    /// Returns the file of a ledger's address book, whether or not it exists.
    pub fn book_path(&self, chain: ChainId) -> PathBuf {
        let name: String = chain.to_string().chars().take(16).collect();
        self.directory.join("ledgers").join(format!("{name}.json"))
    }

    /// Loads a ledger's address book. Returns an empty one if there is no file yet.
    pub fn book(&self, chain: ChainId) -> CliResult<AddressBook> {
        let path = self.book_path(chain);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Ok(AddressBook::new(chain));
            }
            other => other.map_err(|error| CliError::file(&path, error))?,
        };
        let book: AddressBook = serde_json::from_slice(&bytes).map_err(|error| {
            CliError::file(&path, format!("not a valid address book: {error}"))
                .hint("remove it; names can be set again with 'kanjo wallet name' and 'user name'")
        })?;
        if book.chain != chain || book.version != BOOK_VERSION {
            return Err(CliError::file(
                &path,
                "the address book is for a different ledger or version",
            )
            .hint("remove the file; names can be set again with 'kanjo wallet name'"));
        }
        Ok(book)
    }

    /// Changes a ledger's address book, and returns it.
    pub fn update_book(
        &self,
        chain: ChainId,
        change: impl FnOnce(&mut AddressBook),
    ) -> CliResult<AddressBook> {
        let _lock = self.lock()?;
        let mut book = self.book(chain)?;
        change(&mut book);
        save_atomically(&self.book_path(chain), &book).map(|()| book)
    }

    /// Waits until no other command is between reading and writing a file of names. The lock lasts
    /// until the result is dropped.
    fn lock(&self) -> CliResult<fs::File> {
        let ledgers = self.directory.join("ledgers");
        create_dirs(&ledgers, Readers::Owner)
            .and_then(|()| fs::File::open(&ledgers))
            .and_then(|directory| directory.lock().map(|()| directory))
            .map_err(|error| CliError::file(&ledgers, error))
    }

    /// Named by the whole chain id, because a forged genesis could match a prefix.
    fn pins_path(&self, chain: ChainId) -> PathBuf {
        self.directory.join("ledgers").join(format!("{chain}.tokens.json"))
    }

    /// Loads a ledger's pinned tokens.
    pub fn token_pins(&self, chain: ChainId) -> CliResult<TokenPins> {
        load_or_default(&self.pins_path(chain), "remove the file; tokens are then verified again")
    }

    /// Loads the tokens that were pinned on a ledger's present timeline. After a restore, the
    /// number of a lost token can be that of another, so it drops the earlier pins.
    pub fn token_pins_on(&self, chain: ChainId, timeline: u64) -> CliResult<TokenPins> {
        let path = self.pins_path(chain).with_extension("timeline");
        if load_or_default::<u64>(&path, "remove the file")? == timeline {
            return self.token_pins(chain);
        }
        let none = TokenPins::new();
        // A read-only home is usable: the tokens are then verified on every run.
        let _ = self.save_token_pins(chain, &none).and_then(|()| save_atomically(&path, &timeline));
        Ok(none)
    }

    fn managers_path(&self, chain: ChainId) -> PathBuf {
        self.directory.join("ledgers").join(format!("{chain}.managers.json"))
    }

    /// Loads the directories of the Wallets Managers that were set up from here, by treasury.
    pub fn managers(&self, chain: ChainId) -> CliResult<BTreeMap<WalletId, PathBuf>> {
        let hint = "remove the file, and repeat 'kanjo wallets-manager init' for each manager";
        load_or_default(&self.managers_path(chain), hint)
    }

    /// Records the directory of the Wallets Manager with this treasury.
    pub fn add_manager(&self, chain: ChainId, treasury: WalletId, data: &Path) -> CliResult {
        let data = std::path::absolute(data).map_err(|error| CliError::file(data, error))?;
        if self.managers(chain)?.get(&treasury) == Some(&data) {
            return Ok(());
        }
        let _lock = self.lock()?;
        let mut all = self.managers(chain)?;
        all.insert(treasury, data);
        save_atomically(&self.managers_path(chain), &all)
    }

    /// Saves a ledger's pinned tokens.
    pub fn save_token_pins(&self, chain: ChainId, pins: &TokenPins) -> CliResult {
        save_atomically(&self.pins_path(chain), pins)
    }

    /// Loads the named connections.
    pub fn connections(&self) -> CliResult<BTreeMap<String, Connection>> {
        let hint = "remove the file, and name the ledgers again with 'kanjo zone connect'";
        let mut all: BTreeMap<String, Connection> =
            load_or_default(&self.directory.join(CONNECTIONS_FILE), hint)?;
        all.values_mut().for_each(|it| it.files.secrets = Some(self.secrets()));
        Ok(all)
    }

    /// Names the wallets that a binding opens for the user `owner`, who is called `name`: the zone
    /// wallet becomes `NAME.ZONE`, and the mirror user and its wallet `NAME`. Names that are taken
    /// stay as they are.
    pub fn name_binding(
        &self,
        zones: ZonePair,
        zone: &str,
        name: &str,
        owner: UserId,
    ) -> CliResult {
        self.update_book(zones.financial, |book| {
            book.wallets.entry(format!("{name}.{zone}")).or_insert(zones.zone_wallet(owner));
        })?;
        self.update_book(zones.business, |book| book.add_mirror(zones, name, owner)).map(drop)
    }

    /// Adds or replaces a named connection.
    pub fn save_connection(&self, name: &str, connection: Connection) -> CliResult {
        let _lock = self.lock()?;
        let mut connections = self.connections()?;
        connections.insert(name.to_owned(), connection);
        save_atomically(&self.directory.join(CONNECTIONS_FILE), &connections)
    }
}

const SAVED_KEYS_FILE: &str = "saved-keys.json";
const CONNECTIONS_FILE: &str = "zones.json";

/// Reads a JSON file that need not exist. `hint` says what to do if it is invalid.
fn load_or_default<T: DeserializeOwned + Default>(path: &Path, hint: &str) -> CliResult<T> {
    match fs::read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(T::default()),
        Err(error) => Err(CliError::file(path, error)),
        Ok(bytes) => {
            serde_json::from_slice(&bytes).map_err(|it| CliError::file(path, it).hint(hint))
        }
    }
}

/// Writes `value` as JSON, and creates the directory if necessary.
pub fn save_atomically(path: &Path, value: &impl Serialize) -> CliResult {
    let failed = |error: std::io::Error| CliError::file(path, error);
    let json = serde_json::to_vec_pretty(value).map_err(|error| CliError::file(path, error))?;
    if let Some(directory) = path.parent() {
        create_dirs(directory, Readers::Owner).map_err(failed)?;
    }
    kanjo_runtime::files::replace(path, &json, Readers::Anyone).map_err(failed)
}

const BOOK_VERSION: u8 = 1;

/// Local names for users and wallets of one ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddressBook {
    version: u8,
    chain: ChainId,
    /// Users by name.
    pub users: BTreeMap<String, UserId>,
    /// Wallets by name.
    pub wallets: BTreeMap<String, WalletId>,
    /// The treasury of the first Wallets Manager that was set up from this home directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub treasury: Option<WalletId>,
}

impl AddressBook {
    /// Returns an empty address book.
    pub fn new(chain: ChainId) -> Self {
        let (users, wallets) = (BTreeMap::new(), BTreeMap::new());
        Self { version: BOOK_VERSION, chain, users, wallets, treasury: None }
    }

    /// Gives a user and its wallet the same name.
    pub fn add_account(&mut self, name: &str, user: UserId, wallet: Option<WalletId>) {
        self.users.insert(name.to_owned(), user);
        wallet.into_iter().for_each(|wallet| self.add_wallet(name, wallet));
    }

    /// Gives a wallet a name.
    pub fn add_wallet(&mut self, name: &str, wallet: WalletId) {
        self.wallets.insert(name.to_owned(), wallet);
    }

    /// Names the users of a genesis, and their first wallets.
    pub fn add_genesis(&mut self, genesis: &Genesis) {
        for name in genesis.users.iter().map(|user| &user.name) {
            self.users.extend(genesis.user_id(name).map(|id| (name.clone(), id)));
        }
        for name in genesis.wallets.iter().filter(|it| it.number == 0).map(|it| &it.owner) {
            self.wallets.extend(genesis.wallet_id(name, 0).map(|id| (name.clone(), id)));
        }
    }

    /// In a business zone's book, gives the mirror user and mirror wallet of `owner` a name, unless
    /// that is taken.
    pub fn add_mirror(&mut self, zones: ZonePair, name: &str, owner: UserId) {
        self.users.entry(name.to_owned()).or_insert(zones.mirror_user(owner));
        self.wallets.entry(name.to_owned()).or_insert(zones.mirror_wallet(owner));
    }

    /// Resolves a local name or textual id to a user id.
    pub fn user(&self, text: &str) -> CliResult<UserId> {
        if let Some(id) = self.users.get(text) {
            return Ok(*id);
        }
        if text.contains('1') && text.starts_with("kj") {
            return text.parse().map_err(|error| CliError::new("bad_id", error));
        }
        if text.starts_with("0x") {
            let address = text
                .parse::<kanjo_types::Address>()
                .map_err(|error| CliError::new("bad_id", error))?;
            return Ok(address.user(self.chain));
        }
        Err(unknown_name("user", text, self.users.keys()))
    }

    /// Resolves a local name or textual id to a wallet id.
    pub fn wallet(&self, text: &str) -> CliResult<WalletId> {
        if let Some(id) = self.wallets.get(text) {
            return Ok(*id);
        }
        if text.contains('1') && text.starts_with("kj") {
            return text.parse().map_err(|error| CliError::new("bad_id", error));
        }
        if text.starts_with("0x") {
            let address = text
                .parse::<kanjo_types::Address>()
                .map_err(|error| CliError::new("bad_id", error))?;
            return Ok(address.wallet(self.chain));
        }
        Err(unknown_name("wallet", text, self.wallets.keys()))
    }

    /// Resolves the name or id of a bridge, whether or not it exists.
    pub fn bridge(&self, text: &str) -> BridgeId {
        text.parse().unwrap_or_else(|_| BridgeId::derive(self.chain, text))
    }

    /// Returns a user's local name.
    pub fn user_name(&self, id: UserId) -> Option<&str> {
        self.users.iter().find(|(_, known)| **known == id).map(|(name, _)| name.as_str())
    }

    /// Returns a wallet's local name.
    pub fn wallet_name(&self, id: WalletId) -> Option<&str> {
        self.wallets.iter().find(|(_, known)| **known == id).map(|(name, _)| name.as_str())
    }
}

fn unknown_name<'a>(kind: &str, text: &str, known: impl Iterator<Item = &'a String>) -> CliError {
    let text: String = text.chars().take(80).collect();
    let known: Vec<&str> = known.take(12).map(String::as_str).collect();
    let known = if known.is_empty() {
        "no local names are defined for this ledger".to_owned()
    } else {
        format!("known names: {}", known.join(", "))
    };
    let (prefix, upper) = if kind == "user" { ("kju1", "USER") } else { ("kjw1", "WALLET") };
    CliError::new(
        &format!("unknown_{kind}_name"),
        format!("'{text}' is neither a {kind} id ({prefix}…) nor a {kind} name; {known}"),
    )
    .hint(format!(
        "assign a name to an id with: kanjo {kind} name {text} {upper}_ID; find the id for an \
         external id with: kanjo {kind} list --external-id {text}"
    ))
}

/// Validates a local name, which must be easy to type and must not look like an id.
pub fn check_name(name: &str) -> CliResult {
    let allowed = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | '.');
    let count = name.chars().count();
    let looks_like_id = name.starts_with("kju1") || name.starts_with("kjw1");
    if (1..=64).contains(&count) && name.chars().all(allowed) && !looks_like_id {
        return Ok(());
    }
    Err(CliError::usage(format!(
        "invalid name '{}': use 1 to 64 letters, digits, '-', '_' and '.', and do not \
            start it like an id",
        name.chars().take(80).collect::<String>()
    )))
}

/// The immutable properties of a token that give its amounts their meaning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Denomination {
    /// Short unique name, such as `GBP`.
    pub symbol: String,
    /// Decimal places of the display unit.
    pub decimals: u8,
}

/// The pinned denominations of one ledger.
pub type TokenPins = BTreeMap<TokenId, Denomination>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_commands_lose_no_name() {
        let directory = tempfile::tempdir().expect("temp dir");
        let (home, chain) = (&Home::new(directory.path().join("home")), ChainId::default());
        std::thread::scope(|scope| {
            for number in 0..16 {
                let add = move |it: &mut AddressBook| {
                    it.add_wallet(&format!("w{number}"), WalletId([number; 16]));
                };
                scope.spawn(move || home.update_book(chain, add).expect("saved"));
            }
        });
        assert_eq!(home.book(chain).expect("read").wallets.len(), 16);
    }

    #[test]
    fn each_ledger_has_its_own_address_book() {
        let directory = tempfile::tempdir().expect("temp dir");
        let home = Home::new(directory.path().join("home"));
        let (a, b) = (ChainId::default(), ChainId(kanjo_types::Hash([1; 32])));
        let book = home.update_book(a, |it| it.add_wallet("alice", WalletId([7; 16])));
        let book = book.expect("saved");
        assert_eq!(home.book(a).expect("read"), book);
        assert_eq!(home.book(a).expect("read").wallet("alice").expect("known"), WalletId([7; 16]));
        assert!(home.book(b).expect("empty").wallets.is_empty());
    }

    #[test]
    fn unknown_names_list_the_known_ones() {
        let mut book = AddressBook::new(ChainId::default());
        book.wallets.insert("alice".to_owned(), WalletId([7; 16]));
        let fail = book.wallet("alcie").expect_err("unknown");
        assert!(fail.message.contains("known names: alice"), "{}", fail.message);
        let mistyped = book.wallet("kjw1qqqq").expect_err("bad id");
        assert_eq!(mistyped.code, "bad_id");
        let id = WalletId([9; 16]).to_string();
        assert_eq!(book.wallet(&id).expect("an id"), WalletId([9; 16]));
    }

    #[test]
    fn a_name_never_looks_like_an_id() {
        assert!(check_name("kjw1abc").is_err());
        assert!(check_name("a b").is_err());
        assert!(check_name("").is_err());
        assert!(check_name("shop-7").is_ok());
    }
}
