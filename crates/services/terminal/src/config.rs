//! Terminal configuration: the netting arrangement shared by all banks, and this terminal's keys.
//!
//! ```text
//! DIR/terminal.key       master secret: 64 hexadecimal digits, mode 0600
//! DIR/card.json          this terminal's public name, address and keys
//! DIR/arrangement.json   the cards of all banks; the same file at every bank
//! DIR/journal/           the event log, one per arrangement
//! DIR/control            socket for commands, while the terminal runs
//! ```

use jiff::Timestamp;
use kanjo_client::api::journal::Period;
use kanjo_netting::bilateral::ChainError;
use kanjo_netting::commitment::PairSecret;
use kanjo_netting::roster::Member;
use kanjo_netting::terminal::Terminal;
use kanjo_netting::{Party, Roster};
use kanjo_runtime::files::{Readers, create_dirs, read_text};
use kanjo_table::Unit;
use kanjo_transport::TransportKey;
use kanjo_types::hash::{Tag, digest};
use kanjo_types::netting::NettingTimeouts;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Access, ChainId, Hash, PublicKey, TokenId, UserId, codec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zeroize::Zeroizing;

const TAG_ARRANGEMENT: Tag = Tag(b"kanjo/netting/1\0");
/// Key derivation contexts for the keys derived from the master secret.
const SIGNING: &str = "kanjo terminal 2026-12 signing key";
const AGREEMENT: &str = "kanjo terminal 2026-12 agreement key";
const LINK: &str = "kanjo terminal 2026-12 link key";
/// Maximum size of a configuration file, in bytes.
const FILE_MAX: u64 = 16 << 20;

/// An error in creating or reading a terminal's directory.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// A file could not be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A file has invalid content.
    #[error("{path}: {why}")]
    Content {
        /// The file.
        path: PathBuf,
        /// A description of the problem.
        why: String,
    },
    /// A required file does not exist.
    #[error("{path} does not exist: {next}")]
    Missing {
        /// The file.
        path: PathBuf,
        /// A hint on how to create it.
        next: &'static str,
    },
    /// The directory already contains a terminal.
    #[error("{0} already contains a terminal: choose another directory for a new one")]
    AlreadyExists(PathBuf),
    /// The permissions would let other users read this bank's obligations and control its terminal.
    #[error("{path} is accessible to other users: run 'chmod {mode:o} {path}'")]
    InsecurePermissions {
        /// The file or directory.
        path: PathBuf,
        /// The required mode.
        mode: u32,
    },
    /// The arrangement does not contain this terminal's card.
    #[error("the arrangement has no card with the keys of this terminal: add {0} to it")]
    NotMember(PathBuf),
    /// Two members of the arrangement share a value that must be unique.
    #[error("two members of the arrangement have the same {0}: each needs its own")]
    Duplicate(&'static str),
    /// A name or code is empty or contains control characters.
    #[error(
        "card {0} of the arrangement has a name or code that is empty or contains control \
        characters"
    )]
    InvalidName(usize),
    /// The time zone is not in the IANA database.
    #[error("there is no time zone '{0}': specify an IANA name, such as Asia/Tokyo")]
    TimeZone(String),
    /// The arrangement has fewer than two banks.
    #[error("an arrangement needs at least two banks")]
    TooFewBanks,
    /// The keys do not match the roster.
    #[error(transparent)]
    Keys(#[from] ChainError),
    /// The transport key could not be derived.
    #[error(transparent)]
    Link(#[from] kanjo_transport::ConnectionError),
}

fn io(path: &Path) -> impl FnOnce(std::io::Error) -> SetupError {
    let path = path.to_path_buf();
    move |source| SetupError::Io { path, source }
}

/// Normalises a name or BIC for comparison: ignores case and a head office's `XXX` suffix.
fn normalized(name: &str) -> impl Iterator<Item = char> {
    let name = name.trim();
    let short = match name.split_at_checked(8) {
        Some((short, branch)) if branch.eq_ignore_ascii_case("XXX") => short,
        _ => name,
    };
    short.chars().flat_map(char::to_uppercase)
}

/// The public information about a terminal that its peers need (`card.json`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerInfo {
    /// The bank's human-readable name.
    pub name: String,
    /// The bank's business identifier code (ISO 9362), used in imported and exported files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bic: Option<String>,
    /// The bank's clearing system member ids, each as `ID` or `SYSTEM:ID`, such as `JPZGN:0005`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub member_ids: Vec<String>,
    /// The terminal's address, as `host:port`.
    pub address: String,
    /// The public key that verifies the bank's signatures.
    pub signing_key: PublicKey,
    /// The X25519 public key for deriving pairwise secrets.
    #[serde(with = "hex::serde")]
    pub agreement_key: [u8; 32],
    /// The X25519 public key that authenticates connections.
    #[serde(with = "hex::serde")]
    pub transport_key: [u8; 32],
}

impl PeerInfo {
    fn names(&self) -> impl Iterator<Item = &str> {
        [&self.name].into_iter().chain(&self.bic).chain(&self.member_ids).map(String::as_str)
    }
}

/// The ledger on which the banks settle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LedgerConfig {
    /// The ledger's chain id.
    pub chain: ChainId,
    /// The settlement token.
    pub token: TokenId,
    /// The timeouts of rounds.
    pub timeouts: NettingTimeouts,
}

impl LedgerConfig {
    /// Returns the ledger user that acts for a bank, derived from its signing key.
    #[must_use]
    pub fn user(&self, signs: &PublicKey) -> UserId {
        UserId::derive(self.chain, &Access::Single(*signs), 0)
    }
}

/// A group of banks that net in one currency. Every bank has the same file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Arrangement {
    /// The arrangement's name. Changing it starts new, empty books.
    pub name: String,
    /// ISO 4217 code.
    pub currency: String,
    /// Decimal places of the currency.
    pub decimals: u8,
    /// The IANA time zone in which a settlement date begins; UTC by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// The settlement ledger. Without one, terminals only record obligations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ledger: Option<LedgerConfig>,
    /// All banks. A bank's index in this list is its party number.
    pub banks: Vec<PeerInfo>,
}

impl Arrangement {
    /// Reads and validates the arrangement of the terminal in `dir`.
    ///
    /// # Errors
    /// [`SetupError`] if the file is missing, unreadable or invalid.
    pub fn read(dir: &Path) -> Result<Self, SetupError> {
        let path = dir.join("arrangement.json");
        must_exist(
            &path,
            "create it with 'kanjo terminal arrange' and give every bank the same file",
        )?;
        let all: Self = read_json(&path)?;
        all.check()?;
        Ok(all)
    }

    /// Checks that there are at least two banks, with valid and unique names, codes, addresses and
    /// keys.
    ///
    /// # Errors
    /// [`SetupError`] with the first violation.
    pub fn check(&self) -> Result<(), SetupError> {
        if self.banks.len() < 2 {
            return Err(SetupError::TooFewBanks);
        }
        self.today()?;
        let is_bad = |name: &str| name.trim().is_empty() || name.contains(char::is_control);
        if let Some(index) = self.banks.iter().position(|card| card.names().any(is_bad)) {
            return Err(SetupError::InvalidName(index + 1));
        }
        // A bank's name may equal its own code, but not another bank's name or code.
        let names = |card: &PeerInfo| -> BTreeSet<String> {
            card.names().map(|name| normalized(name).collect()).collect()
        };
        let mut known = BTreeSet::new();
        let has_duplicate_name = !self.banks.iter().flat_map(names).all(|name| known.insert(name));
        let has_duplicate = |of: &dyn Fn(&PeerInfo) -> Vec<u8>| {
            let mut all: Vec<Vec<u8>> = self.banks.iter().map(of).collect();
            all.sort_unstable();
            all.windows(2).any(|pair| pair.first() == pair.last())
        };
        let found = [
            ("name or business identifier code", has_duplicate_name),
            ("address", has_duplicate(&|card| card.address.clone().into_bytes())),
            ("signing key", has_duplicate(&|card| card.signing_key.to_string().into_bytes())),
            ("agreement key", has_duplicate(&|card| card.agreement_key.to_vec())),
            ("connection key", has_duplicate(&|card| card.transport_key.to_vec())),
        ];
        let found = found.into_iter().find(|(_, is_duplicate)| *is_duplicate);
        found.map_or(Ok(()), |(what, _)| Err(SetupError::Duplicate(what)))
    }

    /// Returns the current date in the arrangement's time zone, as `YYYY-MM-DD`.
    ///
    /// # Errors
    /// [`SetupError::TimeZone`].
    pub fn today(&self) -> Result<String, SetupError> {
        Ok(self.unit()?.time_zone.to_datetime(Timestamp::now()).date().to_string())
    }

    /// Returns the currency and the time zone of the arrangement's files.
    ///
    /// # Errors
    /// [`SetupError::TimeZone`].
    pub fn unit(&self) -> Result<Unit, SetupError> {
        let period = Period::parse(None, None, self.time_zone.as_deref());
        let unknown = |_| SetupError::TimeZone(self.time_zone.clone().unwrap_or_default());
        let time_zone = period.map_err(unknown)?.zone;
        Ok(Unit { currency: self.currency.clone(), decimals: self.decimals, time_zone })
    }

    /// Returns the roster context: a digest of the name, currency, ledger, token, and the banks'
    /// names, BICs and connection keys. Addresses, member ids, timeouts and the time zone may
    /// change, and the roster itself covers the other keys.
    #[must_use]
    pub fn context(&self) -> Hash {
        let banks = self.banks.iter().map(|card| (&card.name, &card.bic, card.transport_key));
        let ledger = self.ledger.map(|ledger| (ledger.chain, ledger.token));
        let fields = (&self.name, &self.currency, self.decimals, ledger, banks.collect::<Vec<_>>());
        digest(TAG_ARRANGEMENT, &[&codec::to_bytes(&fields)])
    }

    /// Returns the ledger user and keys of every bank.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let user = |card: &PeerInfo| self.ledger.map(|ledger| ledger.user(&card.signing_key));
        let member = |card: &PeerInfo| Member {
            user: user(card).unwrap_or_default(),
            key: card.signing_key,
            agreement_key: card.agreement_key,
        };
        self.banks.iter().map(member).collect()
    }

    /// Returns the roster that all signatures between the banks are bound to.
    #[must_use]
    pub fn roster(&self) -> Roster {
        Roster::new(&self.context(), self.members())
    }

    /// Finds a bank by name, BIC or member id, ignoring case.
    #[must_use]
    pub fn find(&self, query: &str) -> Option<Party> {
        let is = |name: &str| normalized(name).eq(normalized(query));
        let index = self.banks.iter().position(|card| card.names().any(is))?;
        u16::try_from(index).ok().map(Party)
    }

    /// Returns a bank's public information.
    #[must_use]
    pub fn card(&self, party: Party) -> Option<&PeerInfo> {
        self.banks.get(usize::from(party.0))
    }

    /// Returns a bank's name.
    #[must_use]
    pub fn name_of(&self, party: Party) -> String {
        self.card(party).map_or_else(|| party.to_string(), |card| card.name.clone())
    }
}

/// A terminal's master secret, from which all its keys are derived.
pub struct MasterSecret(Zeroizing<[u8; 32]>);

impl MasterSecret {
    fn derive(&self, context: &str) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(blake3::derive_key(context, self.0.as_slice()))
    }

    /// Derives the Ed25519 seed of [`Self::signing`].
    #[must_use]
    pub fn signing_seed(&self) -> Zeroizing<[u8; 32]> {
        self.derive(SIGNING)
    }

    /// Derives the key that signs obligations and the bank's ledger transactions.
    ///
    /// # Errors
    /// [`SetupError::Content`], which cannot occur since every seed is a valid key.
    pub fn signing(&self) -> Result<SecretKey, SetupError> {
        SecretKey::from_seed(KeyKind::Ed25519, *self.signing_seed()).map_err(|error| {
            SetupError::Content { path: PathBuf::from("terminal.key"), why: error.to_string() }
        })
    }

    /// Derives the key for connections to other terminals.
    ///
    /// # Errors
    /// [`SetupError::Link`], which cannot occur since the library is built with X25519.
    pub fn link(&self) -> Result<TransportKey, SetupError> {
        Ok(TransportKey::from_private(&self.derive(LINK))?)
    }

    /// Returns the public information for this secret.
    ///
    /// # Errors
    /// See [`MasterSecret::link`].
    pub fn card(
        &self,
        name: &str,
        bic: Option<String>,
        address: &str,
    ) -> Result<PeerInfo, SetupError> {
        Ok(PeerInfo {
            name: name.to_owned(),
            bic,
            member_ids: Vec::new(),
            address: address.to_owned(),
            signing_key: self.signing()?.public(),
            agreement_key: PairSecret::public(&self.derive(AGREEMENT)),
            transport_key: self.link()?.public(),
        })
    }

    /// Creates a terminal without obligations.
    ///
    /// # Errors
    /// [`SetupError::NotMember`] if the arrangement does not contain this secret's keys.
    pub fn terminal(&self, dir: &Path, all: &Arrangement) -> Result<Terminal, SetupError> {
        let own = self.card("", None, "")?;
        let is_own = |card: &PeerInfo| {
            (card.signing_key, card.agreement_key, card.transport_key)
                == (own.signing_key, own.agreement_key, own.transport_key)
        };
        let me = all.banks.iter().position(is_own).and_then(|index| u16::try_from(index).ok());
        let me = me.ok_or_else(|| SetupError::NotMember(dir.join("card.json")))?;
        let roster = Arc::new(all.roster());
        Ok(Terminal::new(Party(me), roster, self.signing()?, self.derive(AGREEMENT))?)
    }
}

fn must_exist(path: &Path, next: &'static str) -> Result<(), SetupError> {
    if path.try_exists().map_err(io(path))? {
        return Ok(());
    }
    Err(SetupError::Missing { path: path.to_path_buf(), next })
}

/// Fails if anyone but the owner has access to `path`. `mode` is the mode to recommend.
fn must_be_private(path: &Path, mode: u32) -> Result<(), SetupError> {
    if fs::metadata(path).map_err(io(path))?.mode() & 0o077 == 0 {
        return Ok(());
    }
    Err(SetupError::InsecurePermissions { path: path.to_path_buf(), mode })
}

/// Creates a terminal's directory with a new master secret and card.
///
/// # Errors
/// [`SetupError`] if the directory already contains a terminal or cannot be written.
pub fn create(
    dir: &Path,
    name: &str,
    bic: Option<String>,
    address: &str,
) -> Result<PeerInfo, SetupError> {
    create_dirs(dir, Readers::Owner).map_err(io(dir))?;
    must_be_private(dir, 0o700)?;
    let path = dir.join("terminal.key");
    let mut secret = Zeroizing::new([0u8; 32]);
    getrandom::fill(secret.as_mut_slice()).map_err(|_| SetupError::Content {
        path: path.clone(),
        why: "the operating system's random number generator failed".to_owned(),
    })?;
    let digits = Zeroizing::new(hex::encode(secret.as_slice()) + "\n");
    kanjo_runtime::files::create(&path, digits.as_bytes(), Readers::Owner).map_err(|error| {
        match error.kind() {
            ErrorKind::AlreadyExists => SetupError::AlreadyExists(dir.to_path_buf()),
            _ => io(&path)(error),
        }
    })?;
    let card = MasterSecret(secret).card(name, bic, address)?;
    write_json(&dir.join("card.json"), &card)?;
    Ok(card)
}

/// Reads the master secret of the terminal in `dir`.
///
/// # Errors
/// [`SetupError`] if it is missing or invalid, or if other users have access to the directory or
/// the file.
pub fn secret(dir: &Path) -> Result<MasterSecret, SetupError> {
    let path = dir.join("terminal.key");
    must_exist(&path, "create a terminal with 'kanjo terminal new'")?;
    must_be_private(dir, 0o700)?;
    must_be_private(&path, 0o600)?;
    let text = Zeroizing::new(fs::read_to_string(&path).map_err(io(&path))?);
    let mut secret = Zeroizing::new([0u8; 32]);
    hex::decode_to_slice(text.trim(), secret.as_mut_slice()).map_err(|_| {
        let why = "not a key: expected 64 hexadecimal digits".to_owned();
        SetupError::Content { path, why }
    })?;
    Ok(MasterSecret(secret))
}

/// Reads a JSON file.
///
/// # Errors
/// [`SetupError`] with the file and the problem.
pub fn read_json<T: for<'de> Deserialize<'de>>(path: &Path) -> Result<T, SetupError> {
    serde_json::from_str(&read_text(path, FILE_MAX).map_err(io(path))?)
        .map_err(|error| SetupError::Content { path: path.to_path_buf(), why: error.to_string() })
}

/// Atomically replaces a file with `value` as JSON.
///
/// # Errors
/// [`SetupError::Io`].
pub fn write_json(path: &Path, value: &impl Serialize) -> Result<(), SetupError> {
    let text = serde_json::to_string_pretty(value).map_err(|error| SetupError::Content {
        path: path.to_path_buf(),
        why: error.to_string(),
    })?;
    kanjo_runtime::files::replace(path, format!("{text}\n").as_bytes(), Readers::Anyone)
        .map_err(io(path))
}
