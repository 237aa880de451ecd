//! A temporary ledger with a bridge to a real anvil, for the demo and the tests.

use alloy_primitives::U256;
use alloy_sol_types::{SolCall as _, SolValue as _};
use kanjo_bridge::contracts::{self, creation_code};
use kanjo_bridge::{Attester, EthereumAccount, EthereumAdapter, LedgerAdapter, Relayer, Signer};
use kanjo_cli_commands::ethereum::ethereum_error;
use kanjo_cli_devnet::demo::scenario::require_success;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::process::Process;
use kanjo_cli_operate::init::{GenesisPlan, vsm_and_jpy};
use kanjo_client::keys::{KeyFile, Protection};
use kanjo_client::{Client, TransactionBuilder, now_ms};
use kanjo_ethereum::EthereumClient;
use kanjo_ethereum::contracts::IBridge;
use kanjo_evm_abi::IKanjoToken;
use kanjo_evm_abi::bridge::Domain;
use kanjo_evm_abi::signature::EthereumKey;
use kanjo_evm_abi::to_alloy;
use kanjo_node::{Config, RunningNode};
use kanjo_proof::TrustPolicy;
use kanjo_services::bridge_error;
use kanjo_types::bridge::BridgeDirection::{Inbound, Outbound};
use kanjo_types::bridge::{BridgeLimits, BridgeOperation, BridgeSigners};
use kanjo_types::genesis::GenesisWallet;
use kanjo_types::invariant::guaranteed;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{
    Access, Address, Amount, BridgeId, Operation, TokenId, TransactionId, UserId, WalletId,
};
use serde_json::{Value, json};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

pub(super) const JPY: TokenId = TokenId(2);
/// The initial balance of the wallet in yen, and of the holder in each guest token.
pub(super) const FUNDS: u128 = 1_000_000;
pub(super) const LIMITS: BridgeLimits = BridgeLimits { daily: Amount(100_000), minimum: Amount(0) };
pub(super) const HOUR_S: u32 = 3_600;
const NAME: &str = "anvil";
const BANK: &str = "bank";

fn new_key() -> CliResult<SecretKey> {
    Ok(KeyFile::generate(BANK, KeyKind::Secp256k1, Protection::Plain)?.unlock(None)?)
}

pub(super) fn new_ethereum_key() -> CliResult<EthereumKey> {
    Ok(guaranteed(EthereumKey::new(&new_key()?), "the key is a secp256k1 key"))
}

/// Returns keys as a set of which two must sign.
pub(super) fn two_of(keys: &[EthereumKey]) -> BridgeSigners {
    let mut addresses: Vec<_> = keys.iter().map(EthereumKey::address).collect();
    addresses.sort_unstable();
    BridgeSigners { addresses, threshold: 2 }
}

/// Starts anvil, on which a block is final once two more follow it.
fn start_anvil(given: Option<&Path>, log: &Path) -> CliResult<(Process, EthereumClient)> {
    let exe = std::env::current_exe().unwrap_or_default();
    let mut checkouts = exe.ancestors().skip(1).filter(|dir| dir.join("Cargo.toml").is_file());
    let installed = checkouts.next().map(|root| root.join("contracts/node_modules/.bin/anvil"));
    let binary =
        given.or(installed.as_deref().filter(|it| it.is_file())).unwrap_or(Path::new("anvil"));
    // The shell ends its process group when its input closes, even if this process is killed.
    let mut command = Command::new("sh");
    command.args(["-c", r#""$0" "$@" & exec >&-; read -r _; kill 0"#]).arg(binary).process_group(0);
    command.args(["--host", "127.0.0.1", "--port", "0", "--slots-in-an-epoch", "1"]);
    let anvil = Process::spawn("anvil", command, Some(log))?;
    let mut lines = std::iter::from_fn(|| anvil.next_line(Duration::from_secs(60)));
    let Some(url) =
        lines.find_map(|it| Some(format!("http://{}", it.strip_prefix("Listening on ")?)))
    else {
        let why = std::fs::read_to_string(log).unwrap_or_default();
        return Err(CliError::new("no_anvil", format!("anvil did not start: {}", why.trim())).hint(
            "install Foundry, for example with 'npm install --global @foundry-rs/anvil', or pass --anvil",
        ));
    };
    Ok((anvil, EthereumClient::new(&url).map_err(ethereum_error)?))
}

/// A running ledger whose operator, the bank, owns one wallet.
pub(super) struct Ledger {
    pub data: PathBuf,
    pub adapter: Arc<LedgerAdapter>,
    pub wallet: WalletId,
    pub bridge: BridgeId,
    client: Client,
    builder: TransactionBuilder,
    key: SecretKey,
    node: Option<RunningNode>,
}

impl Ledger {
    fn start(plan: &GenesisPlan, key: &KeyFile, data: PathBuf) -> CliResult<Self> {
        let (genesis, mut config) = (plan.create(&data)?, Config::new(&data));
        config.listen.set_port(0);
        let node = kanjo_node::start(config).map_err(|error| CliError::new("start", error))?;
        let (client, chain) = (Client::new(node.url())?, genesis.chain_id());
        let user = UserId::derive(chain, &Access::Single(key.public()), 0);
        let adapter = LedgerAdapter::new(client.clone(), genesis, TrustPolicy::default(), NAME);
        Ok(Self {
            data,
            adapter: Arc::new(adapter.with_relayer(user, key.unlock(None)?)),
            wallet: WalletId::derive(chain, user, 0),
            bridge: BridgeId::derive(chain, NAME),
            client,
            builder: TransactionBuilder::new(chain, user),
            key: key.unlock(None)?,
            node: Some(node),
        })
    }

    pub(super) fn run(&self, operation: impl Into<Operation>) -> CliResult<TransactionId> {
        let signed = self.builder.clone().operation(operation.into()).sign(&self.key)?;
        require_success(self.client.submit_for_outcome(&signed)?)
    }

    pub(super) fn balance(&self, token: TokenId) -> CliResult<u128> {
        let balances = self.client.wallet(self.wallet)?.balances;
        Ok(balances.iter().find(|it| it.token == token).map_or(0, |it| it.balance.gain()))
    }
}

impl Drop for Ledger {
    fn drop(&mut self) {
        // Its directory is about to be removed.
        let _ = self.node.take().map(RunningNode::stop);
    }
}

/// A token on both sides.
#[derive(Clone, Copy)]
pub(super) struct Token {
    pub id: TokenId,
    pub contract: Address,
    pub is_erc223: bool,
}

pub(super) struct Testbed {
    pub ledger: Ledger,
    pub chain: EthereumClient,
    pub foreign: Arc<EthereumAdapter>,
    pub domain: Domain,
    pub anchor: Address,
    /// The owner of the contracts, who also holds the tokens there.
    pub holder: EthereumAccount,
    pub signers: Vec<EthereumKey>,
    pub yen: Token,
    founding: (GenesisPlan, KeyFile),
    _anvil: Process,
}

impl Testbed {
    /// Starts both chains, with yen allowed and two of three signers trusted.
    pub(super) fn start(anvil: Option<&Path>, dir: &Path) -> CliResult<Self> {
        let (_anvil, chain) = start_anvil(anvil, &dir.join("anvil.log"))?;
        let key = KeyFile::generate(BANK, KeyKind::Ed25519, Protection::Plain)?;
        let operators = vec![(BANK.to_owned(), Access::Single(key.public()))];
        let mut plan = GenesisPlan::development("Kanjo bridge demo", operators)?;
        let balances = [("JPY".to_owned(), Amount(FUNDS))].into();
        plan.wallets = vec![GenesisWallet { owner: BANK.to_owned(), number: 0, balances }];
        plan.tokens = vsm_and_jpy(BANK);
        let ledger = Ledger::start(&plan, &key, dir.join("ledger"))?;
        let funded = || {
            let key = new_ethereum_key()?;
            chain
                .request::<Value>("anvil_setBalance", json!([key.address(), U256::from(u128::MAX)]))
                .map_err(ethereum_error)?;
            CliResult::Ok(key)
        };
        let holder = EthereumAccount::new(chain.clone(), funded()?);
        let signers = (0..3).map(|_| new_ethereum_key()).collect::<CliResult<Vec<_>>>()?;
        let [contract, anchor] =
            contracts::deploy(&holder, plan.genesis()?.chain_id(), &two_of(&signers))
                .map_err(bridge_error)?;
        let (name, chain_id) = (NAME.to_owned(), chain.chain_id().map_err(ethereum_error)?);
        ledger.run(BridgeOperation::Register {
            name,
            chain_id,
            contract,
            signers: two_of(&signers),
        })?;
        ledger.run(BridgeOperation::Allow { bridge: ledger.bridge, token: JPY, limits: LIMITS })?;
        holder
            .send(
                contract,
                &IBridge::listWrappedCall::new(("JPY".into(), "Yen".into(), 0, LIMITS.daily.0)),
            )
            .map_err(bridge_error)?;
        let domain = ledger.adapter.domain().map_err(bridge_error)?;
        let foreign = Arc::new(
            EthereumAdapter::connect(chain.clone(), domain)
                .map_err(bridge_error)?
                .with_relayer(funded()?),
        );
        let wrapped = foreign
            .wrapped("JPY")
            .map_err(bridge_error)?
            .ok_or_else(|| CliError::new("demo", "JPY is not listed"))?;
        let (yen, founding) = (Token { id: JPY, contract: wrapped, is_erc223: true }, (plan, key));
        Ok(Self { ledger, chain, foreign, domain, anchor, holder, signers, yen, founding, _anvil })
    }

    /// Starts a second ledger with the same genesis and vote key, as a dishonest operator could.
    pub(super) fn fork(&self) -> CliResult<Ledger> {
        let ((plan, key), Domain { chain_id, contract, .. }) = (&self.founding, self.domain);
        let fork = Ledger::start(plan, key, self.ledger.data.with_file_name("fork"))?;
        let (name, signers) = (NAME.to_owned(), two_of(&self.signers));
        fork.run(BridgeOperation::Register { name, chain_id, contract, signers })?;
        Ok(fork)
    }

    /// Deploys a token on anvil and lists it on both sides.
    pub(super) fn guest(&self, symbol: &str, is_erc223: bool) -> CliResult<Token> {
        let artifact = match is_erc223 {
            true => include_str!("../../../../contracts/artifacts/SampleErc223Token.hex"),
            false => include_str!("../../../../contracts/artifacts/SampleTetherToken.hex"),
        };
        let arguments = (symbol, symbol, 0u16, FUNDS).abi_encode_params();
        let contract =
            self.holder.deploy(creation_code(artifact, &arguments)).map_err(bridge_error)?;
        let list = IBridge::listGuestCall::new((to_alloy(contract), LIMITS.daily.0));
        self.holder.send(self.domain.contract, &list).map_err(bridge_error)?;
        let (bridge, symbol, name, limits) =
            (self.ledger.bridge, symbol.into(), symbol.into(), LIMITS);
        self.ledger.run(BridgeOperation::ListGuest {
            bridge,
            contract,
            symbol,
            name,
            decimals: 0,
            limits,
            policy: Box::default(),
            grants: Vec::new(),
        })?;
        let id = guaranteed(
            self.ledger.adapter.bridge().map_err(bridge_error)?.guests.pop(),
            "a guest was just listed",
        );
        Ok(Token { id, contract, is_erc223 })
    }

    /// Returns a relayer for `ledger` that can reach the signers with these keys.
    pub(super) fn relayer(&self, ledger: &Ledger, keys: &[EthereumKey]) -> Relayer {
        let (domain, ledger, foreign) = (self.domain, ledger.adapter.clone(), self.foreign.clone());
        let signer = |key: &EthereumKey| -> Arc<dyn Attester> {
            Arc::new(Signer {
                key: key.clone(),
                domain,
                ledger: ledger.clone(),
                foreign: foreign.clone(),
            })
        };
        Relayer { signers: keys.iter().map(signer).collect(), domain, ledger, foreign }
    }

    /// Makes all of anvil's blocks so far final.
    pub(super) fn finalize(&self) -> CliResult {
        self.chain.request::<Value>("anvil_mine", json!([2])).map(drop).map_err(ethereum_error)
    }

    /// Relays until nothing is in flight.
    pub(super) fn settle_with(&self, relayer: &Relayer) -> CliResult {
        loop {
            self.finalize()?;
            if relayer.relay(Inbound, false).map_err(bridge_error)?
                + relayer.relay(Outbound, false).map_err(bridge_error)?
                == 0
            {
                return Ok(());
            }
        }
    }

    /// Relays everything with the current signers, and returns the [`Testbed::balances`].
    pub(super) fn settle(&self, token: Token) -> CliResult<(u128, u128)> {
        self.settle_with(&self.relayer(&self.ledger, &self.signers))?;
        self.balances(token)
    }

    /// Returns what the wallet holds on the ledger, and the holder on anvil.
    pub(super) fn balances(&self, token: Token) -> CliResult<(u128, u128)> {
        let call = IKanjoToken::balanceOfCall { owner: to_alloy(self.holder.address()) };
        Ok((
            self.ledger.balance(token.id)?,
            self.chain.call(token.contract, &call).map_err(ethereum_error)?.saturating_to(),
        ))
    }

    pub(super) fn send_to(
        &self,
        token: Token,
        to: Address,
        amount: u128,
        timeout_s: u32,
    ) -> CliResult<TransactionId> {
        let (bridge, from, amount) = (self.ledger.bridge, self.ledger.wallet, Amount(amount));
        self.ledger.run(BridgeOperation::Send {
            bridge,
            token: token.id,
            from,
            to,
            amount,
            timeout_s,
        })
    }

    pub(super) fn send(&self, token: Token, amount: u128) -> CliResult<TransactionId> {
        self.send_to(token, self.holder.address(), amount, HOUR_S)
    }

    pub(super) fn deposit(&self, token: Token, to: WalletId, amount: u128) -> CliResult {
        let timeout_s = now_ms() / 1_000 + u64::from(HOUR_S);
        self.foreign
            .deposit(&self.holder, token.contract, token.is_erc223, to, Amount(amount), timeout_s)
            .map(drop)
            .map_err(bridge_error)
    }

    /// Runs `action`, and then removes the blocks that it added to anvil.
    pub(super) fn reorganise<T>(&self, action: impl FnOnce() -> CliResult<T>) -> CliResult<T> {
        let snapshot: Value =
            self.chain.request("evm_snapshot", json!([])).map_err(ethereum_error)?;
        let result = action()?;
        self.chain.request::<Value>("evm_revert", json!([snapshot])).map_err(ethereum_error)?;
        Ok(result)
    }
}
