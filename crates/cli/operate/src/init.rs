//! `kanjo init`: creates a single-node ledger.

use crate::first_key;
use clap::Args;
use kanjo_auth::{AuthDir, Credentials};
use kanjo_cli_commands::accounts::key::new_key;
use kanjo_cli_commands::accounts::quota::{QuotaArg, parse_quota};
use kanjo_cli_commands::inspect::status::protocol_text;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::home::{Home, OPERATOR};
use kanjo_cli_kit::output::text::{bold, dim, group_digits, parse_duration};
use kanjo_cli_kit::parse::millis;
use kanjo_cli_kit::say;
use kanjo_client::keys::{KeyError, KeyFile, Protection};
use kanjo_client::now_ms;
use kanjo_types::contract::ContractRules;
use kanjo_types::genesis::{
    Cluster, GENESIS_VERSION, GenesisToken, GenesisUser, GenesisWallet, Rules, Voter,
};
use kanjo_types::quota::Quotas;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Access, Address, Amount, Genesis, Policy, PublicKey, hash};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use zeroize::Zeroizing;

/// Number of decimal places of VSM.
pub const VSM_DECIMALS: u8 = 6;
/// Initial VSM balance of the operator, in tokens, unless an option gives another.
const SUPPLY_DEFAULT: &str = "1000000000";
/// Initial VSM balance of a development ledger's operator, in tokens.
const DEVELOPMENT_SUPPLY: u128 = 1_000_000;

/// Options of `kanjo init`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo init ./bank --name \"My bank\"\n  kanjo node --data ./bank\n\n\
    Proofs are verified against DIR/genesis.json, so publish that file. DIR/vote.key is the\n\
    node's secret key. The ledger has no currency: create one with 'kanjo token create'."
)]
pub struct InitArgs {
    /// Data directory of the new node; created if it does not exist.
    dir: PathBuf,
    /// Human-readable name of the ledger.
    #[arg(long, default_value = "Kanjo")]
    name: String,
    /// An operator's key: a key name, a public key, or a file containing one. Can be repeated.
    /// Default: the key 'operator' in the home directory, which is generated if missing.
    #[arg(long = "operator", value_name = "KEY")]
    operators: Vec<String>,
    /// Number of operators who must sign a change of zones, bridges or the protocol version
    /// [default: a majority].
    #[arg(long, value_name = "N", requires = "operators")]
    threshold: Option<u8>,
    /// Do not encrypt a newly generated operator key. For development only.
    #[arg(long, conflicts_with = "operators")]
    no_passphrase: bool,
    /// Let anyone register users. By default only operators can.
    #[arg(long)]
    open_registration: bool,
    /// Let anyone create tokens. By default only operators can.
    #[arg(long)]
    open_tokens: bool,
    /// Change a default limit per user, such as schedules=1000 or wallets=unlimited. Can be
    /// repeated.
    #[arg(long = "quota", value_name = "RESOURCE=LIMIT", value_parser = parse_quota)]
    quotas: Vec<QuotaArg>,
    /// The operator's initial balance of VSM, in tokens. VSM is the ledger's own token, which
    /// nobody can freeze, so do not use it for customers' money.
    #[arg(long, value_name = "AMOUNT", default_value = SUPPLY_DEFAULT)]
    vsm_supply: String,
    #[command(flatten)]
    rules: RuleArgs,
}

/// The deployment policy for contracts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Deployment {
    /// The operators, and the keys named with --deployer.
    Operators,
    /// Every user.
    Open,
}

/// The rules of a new ledger that a single node and a cluster both have.
#[derive(Debug, Args)]
pub struct RuleArgs {
    /// Maximum validity period of a transaction, and so how long its id is kept for deduplication:
    /// 1s to 7d.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "24h")]
    replay_window: Duration,
    /// How long an idempotency key is remembered at least: 1s to 30d. A member that joins a cluster
    /// from a snapshot fetches the blocks of this window plus the replay window.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "24h")]
    idempotency_window: Duration,
    /// Enable smart contracts, and say who may deploy them. This cannot be changed later.
    #[arg(long, value_name = "WHO", value_enum)]
    contracts: Option<Deployment>,
    /// The address of an Ethereum key that may deploy. Can be repeated.
    #[arg(long = "deployer", value_name = "ADDRESS")]
    #[arg(requires = "contracts")]
    deployers: Vec<Address>,
    /// The EIP-155 chain id, which no other chain may have [default: random].
    #[arg(long, value_name = "N", requires = "contracts")]
    evm_chain_id: Option<u64>,
    /// The gas limit of a transaction: 100000 to 16777216 [default: 8000000].
    #[arg(long, value_name = "GAS", requires = "contracts")]
    gas_limit: Option<u64>,
    /// Create no token, not even VSM, so that 'kanjo import DIR' can move another ledger in.
    #[arg(long, conflicts_with = "vsm_supply")]
    empty: bool,
}

impl RuleArgs {
    /// Sets the rules of `plan`, which has its tokens and wallets.
    pub fn apply(&self, plan: &mut GenesisPlan) {
        if self.empty {
            plan.tokens.clear();
            plan.wallets.iter_mut().for_each(|wallet| wallet.balances.clear());
        }
        plan.replay_window = self.replay_window;
        plan.idempotency_window = self.idempotency_window;
        let default = plan.open_contracts();
        plan.contracts = self.contracts.map(|deployment| ContractRules {
            chain_id: self.evm_chain_id.unwrap_or(default.chain_id),
            gas_limit: self.gas_limit.unwrap_or(default.gas_limit),
            open_deployment: deployment == Deployment::Open,
            deployers: self.deployers.clone(),
            ..default
        });
    }
}

/// The initial contents and rules of a new ledger.
pub struct GenesisPlan {
    /// Name of the ledger.
    pub name: String,
    /// Operators by name.
    pub operators: Vec<(String, Access)>,
    /// Number of operators who must sign as governors, unless that is a majority.
    pub threshold: Option<u8>,
    /// Further users by name.
    pub users: Vec<(String, Access)>,
    /// Whether its nodes admit anonymous clients on loopback. Otherwise it gets a first API key.
    pub is_development: bool,
    /// Whether anyone may register users.
    pub open_registration: bool,
    /// Whether anyone may create tokens.
    pub open_tokens: bool,
    /// Default limits per user.
    pub quotas: Quotas,
    /// The rules of smart contracts, if the ledger runs any.
    pub contracts: Option<ContractRules>,
    /// Maximum validity period of a transaction.
    pub replay_window: Duration,
    /// How long an idempotency key is remembered at least.
    pub idempotency_window: Duration,
    /// Initial tokens.
    pub tokens: Vec<GenesisToken>,
    /// Initial wallets.
    pub wallets: Vec<GenesisWallet>,
    /// Genesis time, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// Seed of the node's vote key.
    pub vote_secret: Zeroizing<[u8; 32]>,
}

impl GenesisPlan {
    /// Returns a plan that contains only the operators, with the current time and a random vote
    /// key.
    pub fn new(name: &str, operators: Vec<(String, Access)>) -> CliResult<Self> {
        let mut vote_secret = Zeroizing::new([0u8; 32]);
        getrandom::fill(vote_secret.as_mut_slice())
            .map_err(|error| CliError::new("randomness", error))?;
        Ok(Self {
            name: name.to_owned(),
            operators,
            threshold: None,
            users: Vec::new(),
            is_development: false,
            open_registration: false,
            open_tokens: false,
            quotas: Quotas::DEFAULT,
            contracts: None,
            replay_window: Duration::from_secs(86_400),
            idempotency_window: Duration::from_secs(86_400),
            tokens: Vec::new(),
            wallets: Vec::new(),
            time_ms: now_ms(),
            vote_secret,
        })
    }

    /// Works like [`Self::new`], for a ledger that admits anonymous clients on loopback.
    pub fn development(name: &str, operators: Vec<(String, Access)>) -> CliResult<Self> {
        Ok(Self { is_development: true, ..Self::new(name, operators)? })
    }

    /// Returns rules under which anyone may deploy. The chain id is as random as the vote key, and
    /// from 2⁴⁰ to 2⁴¹, where public chains are rare.
    pub fn open_contracts(&self) -> ContractRules {
        let [a, b, c, d, e, ..] = hash::digest(hash::TAG_ITEM, &[&*self.vote_secret, b"EIP-155"]).0;
        ContractRules::open(u64::from_be_bytes([0, 0, 1, a, b, c, d, e]))
    }

    /// Returns the number of operators who must sign as governors.
    pub fn governors_needed(&self) -> u8 {
        self.threshold.unwrap_or(u8::try_from(self.operators.len() / 2 + 1).unwrap_or(u8::MAX))
    }

    /// Returns the governors of a standalone ledger. Without any, each operator acts alone.
    fn governance(&self) -> Cluster {
        match self.governors_needed() {
            1 => Cluster::default(),
            threshold => {
                let governors = self.operators.iter().map(|(name, _)| name.clone()).collect();
                Cluster { governors, threshold, ..Cluster::default() }
            }
        }
    }

    /// Builds the genesis.
    pub fn genesis(&self) -> CliResult<Genesis> {
        let vote_key = SecretKey::from_seed(KeyKind::Ed25519, *self.vote_secret)
            .map_err(|error| CliError::new("key", error))?;
        let PublicKey::Ed25519(key) = vote_key.public() else {
            return Err(CliError::new("key", "the vote key must be an Ed25519 key"));
        };
        let users = self
            .operators
            .iter()
            .chain(&self.users)
            .map(|(name, access)| GenesisUser { name: name.clone(), access: access.clone() });
        Ok(Genesis {
            version: GENESIS_VERSION,
            name: self.name.clone(),
            time_ms: self.time_ms,
            rules: Rules {
                replay_window_ms: millis(self.replay_window),
                idempotency_window_ms: millis(self.idempotency_window),
                open_registration: self.open_registration,
                open_tokens: self.open_tokens,
                contracts: self.contracts.clone(),
                operators: self.operators.iter().map(|(name, _)| name.clone()).collect(),
                quotas: self.quotas,
            },
            voters: vec![Voter::standalone("node-1", key)],
            cluster: self.governance(),
            users: users.collect(),
            tokens: self.tokens.clone(),
            wallets: self.wallets.clone(),
        })
    }

    /// Writes the data directory of the ledger's node.
    pub fn create(&self, dir: &Path) -> CliResult<Genesis> {
        let genesis = self.genesis()?;
        genesis.check().map_err(|error| CliError::new("genesis", error))?;
        kanjo_node::persist::data::create(dir, &genesis, *self.vote_secret)
            .map_err(|error| CliError::new("data", error))?;
        kanjo_node::clock::initialize(dir).map_err(|error| CliError::file(dir, error))?;
        if self.is_development {
            first_key::mark_development(dir)?;
        } else {
            let path = AuthDir::of(dir).credentials();
            let mut credentials = Credentials::read(&path)?;
            credentials.add(first_key::create(dir, &genesis)?)?;
            credentials.write(&path)?;
        }
        Ok(genesis)
    }
}

/// Returns the key `name`, and generates an unencrypted one if the home directory has none.
pub fn development_key(home: &Home, name: &str) -> CliResult<KeyFile> {
    let store = home.keys();
    match store.load(name) {
        Err(KeyError::Unknown { .. }) => {
            let key = KeyFile::generate(name, KeyKind::Ed25519, Protection::Plain)?;
            store.save(&key)?;
            Ok(key)
        }
        loaded => Ok(loaded?),
    }
}

/// The quota `log_bytes` on a development ledger. Its users register themselves, and so get a
/// sixteenth, which must last for load tests and for test suites of contracts.
pub const DEVELOPMENT_LOG_BYTES: u64 = 1 << 40;

/// Returns the plan of a development ledger, on which anyone may register and create tokens.
/// Generates an unencrypted operator key if the home directory has none.
pub fn development_plan(ctx: &Context, name: &str) -> CliResult<GenesisPlan> {
    let key = development_key(&ctx.home, OPERATOR)?;
    let mut plan =
        GenesisPlan::development(name, vec![(OPERATOR.to_owned(), Access::Single(key.public()))])?;
    plan.open_registration = true;
    plan.open_tokens = true;
    plan.quotas.log_bytes = DEVELOPMENT_LOG_BYTES;
    plan.contracts = Some(plan.open_contracts());
    plan.tokens = vsm_and_jpy(OPERATOR);
    let supply = DEVELOPMENT_SUPPLY.checked_mul(10u128.pow(u32::from(VSM_DECIMALS)));
    let supply = supply.ok_or_else(|| CliError::usage("the initial supply is too large"))?;
    plan.wallets = vec![wallet_with_vsm(OPERATOR, Amount(supply))];
    Ok(plan)
}

/// Returns VSM, the ledger's own token. It is plain, and the only one of a new ledger: the issuer
/// of a currency chooses its charter.
pub fn vsm(issuer: &str) -> GenesisToken {
    GenesisToken {
        symbol: "VSM".to_owned(),
        name: "Versum".to_owned(),
        decimals: VSM_DECIMALS,
        issuer: issuer.to_owned(),
        policy: Policy::default(),
    }
}

/// Returns the tokens of a development ledger: VSM, and a plain JPY without decimals.
pub fn vsm_and_jpy(issuer: &str) -> Vec<GenesisToken> {
    let symbol = "JPY".to_owned();
    let name = "Japanese yen deposit".to_owned();
    vec![vsm(issuer), GenesisToken { symbol, name, decimals: 0, ..vsm(issuer) }]
}

/// Returns wallet number 0 of `owner`, with a balance of `vsm`.
pub fn wallet_with_vsm(owner: &str, vsm: Amount) -> GenesisWallet {
    let held = (vsm != Amount::ZERO).then(|| ("VSM".to_owned(), vsm));
    let balances: BTreeMap<String, Amount> = held.into_iter().collect();
    GenesisWallet { owner: owner.to_owned(), number: 0, balances }
}

/// Returns the plan of a ledger for `dir` with the default rules, whose first operator holds
/// `supply` VSM. Fails if `dir` has a ledger, before a key is generated.
fn plan_for(
    dir: &Path,
    name: &str,
    supply: &str,
    operators: impl FnOnce() -> CliResult<Vec<(String, Access)>>,
) -> CliResult<GenesisPlan> {
    let supply = Amount::parse_decimal(supply, VSM_DECIMALS)
        .map_err(|error| CliError::usage(format!("--vsm-supply: {error}")))?;
    if dir.join("genesis.json").exists() {
        let dir = dir.display();
        let fail = CliError::new("already_exists", format!("{dir} already contains a ledger"));
        return Err(fail
            .hint(format!("run it with 'kanjo node --data {dir}', or choose another directory")));
    }
    let mut plan = GenesisPlan::new(name, operators()?)?;
    let (first, _) = plan.operators.first().ok_or_else(|| CliError::usage("no operator"))?;
    (plan.tokens, plan.wallets) = (vec![vsm(first)], vec![wallet_with_vsm(first, supply)]);
    Ok(plan)
}

/// Returns the plan that `kanjo init` follows if it is given no options but the name.
pub(crate) fn default_plan(ctx: &Context, dir: &Path, name: &str) -> CliResult<GenesisPlan> {
    plan_for(dir, name, SUPPLY_DEFAULT, || operators(ctx, &[], false))
}

/// Runs `kanjo init`.
pub fn init(ctx: &Context, args: &InitArgs) -> CliResult {
    let operators = || operators(ctx, &args.operators, args.no_passphrase);
    let mut plan = plan_for(&args.dir, &args.name, &args.vsm_supply, operators)?;
    let first = plan.operators.first().map(|(name, _)| name.clone()).unwrap_or_default();
    plan.threshold = args.threshold;
    plan.open_registration = args.open_registration;
    plan.open_tokens = args.open_tokens;
    for QuotaArg { resource, limit } in &args.quotas {
        *plan.quotas.get_mut(*resource) = limit.unwrap_or_else(|| Quotas::DEFAULT.get(*resource));
    }
    args.rules.apply(&mut plan);
    let genesis = plan.create(&args.dir)?;
    save_genesis_names(ctx, &genesis)?;
    let chain = genesis.chain_id();
    first_key::copy_to_home(ctx, &args.dir, chain)?;
    let wallet = genesis.wallet_id(&first, 0);
    let dir = args.dir.display();
    let json = json!({
        "chain": chain, "data": args.dir, "operator": first, "wallet": wallet,
        "api_key_file": AuthDir::of(&args.dir).operator_key(),
    });
    ctx.output(&json, || {
        say!("Created ledger {} in {dir}.", bold(&args.name));
        say!("  chain     {chain}");
        say!("  protocol  {}", protocol_text(kanjo_types::protocol::NEWEST));
        let holding = format!(", holding {} VSM", group_digits(&args.vsm_supply));
        say!("  operator  {first}{}", if args.rules.empty { "" } else { &holding });
        say!("  genesis   {dir}/genesis.json (public: proofs are checked against it)");
        say!("  vote key  {dir}/vote.key (secret: the node signs blocks with it)");
        say!("  API key   {dir}/auth/operator.key (secret: commands use a copy in their home)");
        say!();
        say!("{}", dim("Next:"));
        say!("  {} node --data {dir}", ctx.program());
        if args.rules.empty {
            say!("  {}import DIR", ctx.program_with_home());
        } else {
            say!("  {}wallet show {first}", ctx.program_with_home());
            say!("  {}token create --help", ctx.program_with_home());
        }
    })
}

/// Saves the ids of the genesis users and their first wallets in the address book.
pub fn save_genesis_names(ctx: &Context, genesis: &Genesis) -> CliResult {
    ctx.home.update_book(genesis.chain_id(), |book| book.add_genesis(genesis)).map(drop)
}

/// Resolves the `--operator` keys to named operators. Without any, uses the home directory's
/// operator key, generating it if necessary.
pub fn operators(
    ctx: &Context,
    given: &[String],
    no_passphrase: bool,
) -> CliResult<Vec<(String, Access)>> {
    if given.is_empty() {
        let key = match ctx.home.keys().load(OPERATOR) {
            Ok(key) => key,
            Err(KeyError::Unknown { .. }) => {
                new_key(ctx, OPERATOR, KeyKind::Ed25519, no_passphrase)?.0
            }
            Err(error) => return Err(error.into()),
        };
        return Ok(vec![(OPERATOR.to_owned(), Access::Single(key.public()))]);
    }
    let mut resolved: Vec<(String, Access)> = Vec::new();
    for (position, text) in given.iter().enumerate() {
        let access = Access::Single(ctx.public_key(text)?);
        let stem = Path::new(text).file_stem().and_then(|stem| stem.to_str()).map(str::to_owned);
        let name = match stem {
            Some(stem) if !text.contains(':') => stem,
            _ if position == 0 => OPERATOR.to_owned(),
            _ => format!("{OPERATOR}-{}", position + 1),
        };
        resolved.push((name, access));
    }
    Ok(resolved)
}
