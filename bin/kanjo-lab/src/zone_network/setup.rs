//! The contents of a new network of zones: its users, tokens, registrations, deposits and sample.

use super::{BANK, CORE_BANK, Zone, ZoneNetwork, ZonePlan};
use kanjo_auth::{ApiKey, AuthDir};
use kanjo_bank::config::{CONTROL_ACCOUNT, Company, Mapping, Settings};
use kanjo_bank::{Decimal, Directory, reference};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::home::OPERATOR;
use kanjo_cli_operate::cluster::init::ClusterPlan;
use kanjo_cli_operate::init::{GenesisPlan, development_key, wallet_with_vsm};
use kanjo_client::zones::{CONTRACTS_DEFAULT, MIRROR_WALLETS_DEFAULT};
use kanjo_node::member::Endpoints;
use kanjo_types::genesis::GenesisToken;
use kanjo_types::policy::{ClawbackPolicy, ContractFeePolicy, Fee, ReversalRule};
use kanjo_types::transaction::CreateToken;
use kanjo_types::zone::client::{ClientTrust, TRUSTING_PERIOD_MAX_MS};
use kanjo_types::{Access, Amount, Membership, Operation, Policy, TokenId};
use std::time::{Duration, Instant};

/// The deposit token, JPY, in the financial zone.
pub const DEPOSIT_TOKEN: TokenId = TokenId(1);
/// A business zone's own token, which its operator issues.
pub const GOODS_TOKEN: TokenId = TokenId(1);
/// The mirror of the deposit token in a business zone.
pub const MIRROR_TOKEN: TokenId = TokenId(2);
/// The user who issues the deposit token and receives its fees.
pub const ISSUER: &str = "bank";
/// The bank's customers, each with its deposit account. Each has a key, a user and a wallet.
pub const ACCOUNTS: [(&str, &str); 3] =
    [("alice", "0001-001-1000001"), ("bob", "0001-001-1000002"), (SHOP, "0001-001-1000003")];

pub(super) const FINANCIAL: &str = "financial";
pub(super) const RELAYER: &str = "relayer";
/// The person who makes requests at the bank link, for every customer.
pub(super) const CLERK: &str = "clerk";
/// The person who reconciles.
const AUDITOR: &str = "auditor";
/// The customer who holds the sample's goods.
const SHOP: &str = "shop";
const SYMBOL: &str = "JPY";
const TOKEN_NAME: &str = "Japanese yen deposit";

/// Each customer's initial deposit, in yen.
const DEPOSIT: u64 = 1_000_000;
/// In the sample: each customer's tokens, its charge into each zone, and the shop's goods.
const SAMPLE_TOKENS: u64 = 100_000;
const SAMPLE_CHARGE: Amount = Amount(20_000);
const SAMPLE_GOODS: Amount = Amount(1_000);
/// Timeout for the relayers to deliver a sync.
const SYNC_TIMEOUT: Duration = Duration::from_secs(120);

/// A business zone and its goods.
pub(super) struct BusinessZone {
    pub name: &'static str,
    symbol: &'static str,
    goods: &'static str,
}

pub(super) const BUSINESS_ZONES: [BusinessZone; 2] = [
    BusinessZone { name: "retail", symbol: "TICKET", goods: "Concert ticket" },
    BusinessZone { name: "energy", symbol: "KWH", goods: "Green power certificate" },
];

/// Writes the genesis and the node directories of the zone `name`.
pub(super) fn create_ledger(plan: &ZonePlan, name: &str, endpoints: Vec<Endpoints>) -> CliResult {
    let user = |name: &str| -> CliResult<_> {
        Ok((name.to_owned(), Access::Single(development_key(&plan.home, name)?.public())))
    };
    let mut ledger =
        GenesisPlan::development(&format!("Kanjo {name} zone"), vec![user(OPERATOR)?])?;
    (ledger.open_registration, ledger.open_tokens) = (true, true);
    ledger.quotas.log_bytes = kanjo_cli_operate::init::DEVELOPMENT_LOG_BYTES;
    ledger.contracts = Some(ledger.open_contracts());
    ledger.users.push(user(RELAYER)?);
    if let Some(zone) = BUSINESS_ZONES.iter().find(|zone| zone.name == name) {
        let (symbol, name) = (zone.symbol.to_owned(), zone.goods.to_owned());
        let (issuer, policy) = (OPERATOR.to_owned(), Policy::default());
        ledger.tokens.push(GenesisToken { symbol, name, decimals: 0, issuer, policy });
    } else {
        for name in ACCOUNTS.map(|(name, _)| name).into_iter().chain([ISSUER]) {
            ledger.users.push(user(name)?);
            ledger.wallets.push(wallet_with_vsm(name, Amount::ZERO));
        }
    }
    let dir = plan.dir.join(name);
    if endpoints.len() == 1 {
        return ledger.create(&dir).map(drop);
    }
    let mut cluster = ClusterPlan::local(ledger, endpoints.len(), 0, &plan.binaries.kanjo)?;
    cluster.nodes.iter_mut().zip(endpoints).for_each(|(node, free)| node.endpoints = free);
    cluster.copies = plan.copies;
    cluster.create(&dir)?;
    // One key for all nodes, so that the relayers and the bank link can fail over between them.
    let admin = ApiKey::generate()?;
    for node in &cluster.nodes {
        admin.write(&AuthDir::of(&dir.join(&node.name)).admin_key())?;
    }
    let copied = std::fs::copy(dir.join("node-1/genesis.json"), dir.join("genesis.json"));
    copied.map(drop).map_err(|error| CliError::file(&dir, error))
}

/// Saves the names of all users and wallets, including those that bindings will open.
pub(super) fn save_names(network: &ZoneNetwork, plan: &ZonePlan) -> CliResult {
    for zone in network.zones() {
        plan.home.update_book(zone.genesis.chain_id(), |book| book.add_genesis(&zone.genesis))?;
    }
    let book = plan.home.book(network.financial.genesis.chain_id())?;
    for zone in &network.business {
        for (name, _) in ACCOUNTS {
            plan.home.name_binding(network.pair(zone), &zone.name, name, book.user(name)?)?;
        }
    }
    Ok(())
}

/// Returns the operation with which `host` registers `peer`, for the longest trusting period.
fn register(peer: &Zone) -> Operation {
    let trust = ClientTrust::new(&Membership::from_genesis(&peer.genesis), 0);
    let trust = ClientTrust { trusting_period_ms: TRUSTING_PERIOD_MAX_MS, ..trust };
    kanjo_client::zones::register(&peer.name, peer.genesis.chain_id(), trust)
}

/// Creates the deposit token, registers the zones with each other, and mirrors the token.
pub(super) fn connect_zones(network: &ZoneNetwork, plan: &ZonePlan) -> CliResult {
    let financial = &network.financial;
    let book = plan.home.book(financial.genesis.chain_id())?;
    let (bank, contracts) = (book.wallet(ISSUER)?, ContractFeePolicy::Exempt);
    let fee = Fee { contracts, ..Fee::new(plan.fee, 0, bank) };
    let policy = Policy {
        freezable: true,
        reversal: Some(ReversalRule {
            window_ms: 30 * 86_400_000,
            clawback: ClawbackPolicy::Claim,
        }),
        fee: Some(fee).filter(|fee| fee.flat != Amount::ZERO),
        ..Policy::default()
    };
    let create = Operation::CreateToken(CreateToken {
        symbol: SYMBOL.to_owned(),
        name: TOKEN_NAME.to_owned(),
        decimals: 0,
        issuer: book.user(ISSUER)?,
        policy: Box::new(policy),
        grants: Vec::new(),
    });
    network.submit(financial, &[ISSUER], vec![create])?;
    for zone in &network.business {
        let pair = network.pair(zone);
        network.submit(financial, &[OPERATOR], vec![register(zone)])?;
        let custody = pair.allow_contracts(DEPOSIT_TOKEN, bank, CONTRACTS_DEFAULT);
        network.submit(financial, &[ISSUER], vec![pair.allow(DEPOSIT_TOKEN, true), custody])?;
        network.submit(zone, &[OPERATOR], vec![register(financial)])?;
        let mirror =
            pair.mirror_token(DEPOSIT_TOKEN, SYMBOL, TOKEN_NAME, 0, MIRROR_WALLETS_DEFAULT);
        network.submit(zone, &[OPERATOR], vec![mirror])?;
    }
    Ok(())
}

/// Adds the sample and creates the bank's directories, as far as the plan has them.
pub(super) fn finish(network: &ZoneNetwork, plan: &ZonePlan) -> CliResult {
    if plan.sample {
        add_sample(network)?;
    }
    let Some(addresses) = network.bank else { return Ok(()) };
    // The sample's tokens have left the deposits for the control account.
    let tokens = if plan.sample { SAMPLE_TOKENS } else { 0 };
    let deposits = ACCOUNTS.map(|(_, account)| (account, Decimal::whole(DEPOSIT - tokens)));
    let control = (CONTROL_ACCOUNT, Decimal::whole(ACCOUNTS.iter().map(|_| tokens).sum()));
    let settings = reference::Settings::new(SYMBOL, 0, deposits.into_iter().chain([control]));
    let failed = |error| CliError::new("bank", error);
    let core_key = reference::create(&plan.dir.join(CORE_BANK), &settings).map_err(failed)?;
    save_key(network, CORE_BANK, &core_key)?;
    let (genesis, keys) = (&network.financial.genesis, plan.home.keys());
    let book = plan.home.book(genesis.chain_id())?;
    let core_url = format!("http://{}", addresses.core);
    let mut settings = Settings::new(SYMBOL, SYMBOL, book.user(ISSUER)?, &core_url);
    settings.operators.insert(AUDITOR.to_owned());
    let link = Directory::new(plan.dir.join(BANK));
    link.create(genesis, &settings, Some(keys.load(ISSUER)?), &core_key).map_err(failed)?;
    for (name, account) in ACCOUNTS {
        let company = Company {
            user: book.user(name)?,
            accounts: vec![Mapping::new(account, book.wallet(name)?)],
            makers: [CLERK.to_owned()].into(),
            ..Company::default()
        };
        link.add_company(name, company, Some(keys.load(name)?)).map_err(failed)?;
    }
    let add = |person| save_key(network, person, &link.add_person(person).map_err(failed)?);
    [CLERK, AUDITOR].into_iter().try_for_each(add)
}

fn save_key(network: &ZoneNetwork, name: &str, key: &ApiKey) -> CliResult {
    let path = network.api_key_file(name);
    // An earlier network may have left one.
    let _ = std::fs::remove_file(&path);
    Ok(key.write(&path)?)
}

fn add_sample(network: &ZoneNetwork) -> CliResult {
    let (financial, token) = (&network.financial, DEPOSIT_TOKEN);
    let book = network.home.book(financial.genesis.chain_id())?;
    for (name, _) in ACCOUNTS {
        let (owner, home) = (book.user(name)?, book.wallet(name)?);
        let issue = Operation::Issue { token, to: home, amount: Amount(SAMPLE_TOKENS.into()) };
        network.submit(financial, &[ISSUER], vec![issue])?;
        let mut operations = Vec::new();
        for pair in network.business.iter().map(|zone| network.pair(zone)) {
            operations.push(pair.bind(token, home));
            operations.extend((name != SHOP).then(|| pair.charge(token, owner, SAMPLE_CHARGE)));
        }
        network.submit(financial, &[name], operations)?;
    }
    for zone in &network.business {
        network.wait_synced(zone)?;
        let to = network.pair(zone).mirror_wallet(book.user(SHOP)?);
        let issue = Operation::Issue { token: GOODS_TOKEN, to, amount: SAMPLE_GOODS };
        network.submit(zone, &[OPERATOR], vec![issue])?;
    }
    Ok(())
}

impl ZoneNetwork {
    /// Waits until `business` has confirmed the latest change of each of its first 1,000 bindings.
    ///
    /// # Errors
    /// Fails after two minutes.
    pub fn wait_synced(&self, business: &Zone) -> CliResult {
        let (client, started) = (self.financial.client()?, Instant::now());
        loop {
            let page = client.bindings(&business.name, None, None, kanjo_api::PAGE_MAX)?;
            if page.bindings.iter().all(|binding| binding.synced == Some(true)) {
                return Ok(());
            }
            if started.elapsed() >= SYNC_TIMEOUT {
                let message = format!("no relayer has informed the zone {}", business.name);
                return Err(CliError::new("not_synced", message).hint("see the relayers' logs"));
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
