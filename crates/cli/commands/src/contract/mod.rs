//! `kanjo contract`: deploys and calls smart contracts with the ledger's own keys.

mod abi;

use crate::accounts::wallet;
use crate::ethereum::ethereum_error;
use alloy_dyn_abi::FunctionExt as _;
use alloy_json_abi::Function;
use alloy_primitives::{Bytes, hex};
use clap::{Args, Subcommand};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::{DOCUMENT_BYTES_MAX, read_text};
use kanjo_cli_kit::output::text::{bold, dim, grouped};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, pick_signer, print_sent, send_cosigned};
use kanjo_ethereum::EthereumClient;
use kanjo_ethereum::contracts::revert_text;
use kanjo_types::contract::{ContractOperation, EvmReceiptRecord};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Address, Hash, ResultCode, WalletId};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Commands for smart contracts.
#[derive(Debug, Subcommand)]
pub enum ContractCommand {
    /// Deploy a contract.
    #[command(
        after_help = "Example:\n  kanjo contract deploy out/Counter.sol/Counter.json --from alice\n  \
        kanjo contract deploy Vault.hex 'constructor(address,uint256)' JPY 500 --from alice"
    )]
    Deploy {
        /// The creation code: hexadecimal digits, or an artifact of Foundry or Hardhat.
        file: PathBuf,
        /// The constructor's signature.
        #[arg(default_value = "constructor()")]
        signature: String,
        /// Its arguments.
        #[arg(allow_negative_numbers = true)]
        arguments: Vec<String>,
        /// The wallet that sends the transaction.
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Call a function in a transaction.
    #[command(after_help = "Example:\n  \
        kanjo contract send JPY 'transfer(address,uint256)' bob 500 --from alice")]
    Send {
        /// The contract, the function and its arguments.
        #[command(flatten)]
        call: CallArgs,
        /// The wallet that sends the transaction.
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Call a function without changing anything. The answer has no proof.
    #[command(
        after_help = "Example:\n  kanjo contract call JPY 'balanceOf(address)(uint256)' alice"
    )]
    Call {
        /// The contract, the function and its arguments.
        #[command(flatten)]
        call: CallArgs,
        /// The caller: a wallet or an address.
        #[arg(long, value_name = "WALLET")]
        from: Option<String>,
    },
    /// Show a transaction's calls and logs, verified against the genesis.
    #[command(after_help = "Example:\n  kanjo contract receipt 0x5c50…")]
    Receipt {
        /// The hash of an Ethereum transaction, or the id of any other.
        transaction: String,
    },
    /// Print the address of a wallet, a token or a secp256k1 key.
    #[command(
        after_help = "Example:\n  kanjo contract address JPY\n  kanjo contract address --key signer"
    )]
    Address {
        /// A wallet's name or id, or a token's symbol.
        #[arg(required_unless_present = "key")]
        name: Option<String>,
        /// A key, by name or path.
        #[arg(long, value_name = "KEY", conflicts_with = "name")]
        key: Option<String>,
    },
    /// Open the wallet of an Ethereum key or a contract, which lets the key send transactions.
    #[command(after_help = "Example:\n  \
        kanjo contract register 0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266")]
    Register {
        /// The address.
        address: Address,
        /// The user who signs [default: an operator].
        #[arg(long = "as", value_name = "USER")]
        signer: Option<String>,
        /// How the transaction is signed.
        #[command(flatten)]
        sign: SignArgs,
    },
}

/// A function call.
#[derive(Debug, Args)]
pub struct CallArgs {
    /// The contract's address, or a token's symbol.
    contract: String,
    /// The function, such as 'balanceOf(address)(uint256)'; or call data that starts with 0x.
    signature: String,
    /// Its arguments. An address can be a wallet or a token; amounts are in smallest units.
    #[arg(allow_negative_numbers = true)]
    arguments: Vec<String>,
}

impl CallArgs {
    fn resolve(&self, session: &Session) -> CliResult<(Address, Vec<u8>, Option<Function>)> {
        let to = abi::resolve(session, &self.contract)?;
        if self.signature.starts_with("0x") && self.arguments.is_empty() {
            return Ok((to, hex::decode(&self.signature).map_err(CliError::usage)?, None));
        }
        let function = abi::parse_function(&self.signature)?;
        let arguments = abi::encode(session, &function, &self.arguments)?;
        Ok((to, [function.selector().as_slice(), &arguments].concat(), Some(function)))
    }
}

/// The sender of a transaction.
#[derive(Debug, Args)]
pub struct SenderArgs {
    /// The wallet whose address is msg.sender. Its owner signs.
    #[arg(long, value_name = "WALLET")]
    from: String,
    #[command(flatten)]
    sign: SignArgs,
}

/// Runs `kanjo contract`.
pub fn contract(ctx: &Context, command: &ContractCommand) -> CliResult {
    match command {
        ContractCommand::Deploy { file, signature, arguments, sender } => {
            let (mut code, session) = (read_code(file)?, ctx.session()?);
            code.extend(abi::encode(&session, &abi::parse_function(signature)?, arguments)?);
            transact(ctx, &session, sender, |from| ContractOperation::Deploy { from, code })
        }
        ContractCommand::Send { call, sender } => {
            let session = ctx.session()?;
            let (to, input, _) = call.resolve(&session)?;
            transact(ctx, &session, sender, |from| ContractOperation::Call { from, to, input })
        }
        ContractCommand::Call { call, from } => simulate(ctx, call, from.as_deref()),
        ContractCommand::Receipt { transaction } => {
            let digits = transaction.strip_prefix("0x").unwrap_or(transaction);
            let hash = digits.parse().map_err(|error| CliError::new("bad_id", error))?;
            let session = ctx.session()?;
            let receipt = receipt(&session, hash)?;
            // The other commands know an Ethereum transaction only by its id.
            let id = session.client.record(Table::EvmReceipts, RowKey(hash))?.transaction_id;
            ctx.output(&json!({ "id": id, "receipt": receipt }), || {
                print_receipt(&receipt);
                say!("  id      {id} {}", dim("(as the node reports it)"));
            })
        }
        ContractCommand::Address { name, key } => {
            let address = match key {
                Some(key) => kanjo_evm_abi::signature::address_of(&ctx.public_key(key)?)
                    .ok_or_else(|| not_ethereum(key))?,
                None => abi::resolve(&ctx.session()?, name.as_deref().unwrap_or_default())?,
            };
            ctx.output(&json!({ "address": address }), || say!("{address}"))
        }
        &ContractCommand::Register { address, ref signer, ref sign } => {
            let session = ctx.session()?;
            let (genesis, chain) = (session.proven.genesis()?, session.status.chain);
            let operators = genesis.rules.operators.iter().filter_map(|it| genesis.user_id(it));
            let signer =
                pick_signer(ctx, &session, &Vec::from_iter(operators), signer.as_ref(), sign)?;
            let operations = vec![ContractOperation::Register { address }.into()];
            let sent = send_cosigned(ctx, &session, &[signer], operations, sign)?;
            let wallet = address.wallet(chain);
            let json = json!({ "address": address, "user": address.user(chain), "wallet": wallet });
            print_sent(ctx, json, &sent, &format!("{address} has the wallet {wallet}."), "")
        }
    }
}

/// Returns the error for a key that has no Ethereum address, because it is not secp256k1.
pub fn not_ethereum(key: &str) -> CliError {
    let error = CliError::new("key", format!("'{key}' is not a secp256k1 key"));
    error.hint("create one: kanjo key new NAME --kind secp256k1")
}

fn read_code(path: &Path) -> CliResult<Vec<u8>> {
    let text = read_text(path, DOCUMENT_BYTES_MAX)?;
    let artifact: Value = serde_json::from_str(&text).unwrap_or_default();
    let inner =
        ["/bytecode/object", "/bytecode"].iter().find_map(|at| artifact.pointer(at)?.as_str());
    let code = hex::decode(inner.unwrap_or(&text).trim()).ok().filter(|code| !code.is_empty());
    code.ok_or_else(|| CliError::file(path, "it holds no compiled and linked creation code"))
}

fn receipt(session: &Session, hash: Hash) -> CliResult<EvmReceiptRecord> {
    match session.proven.record(Table::EvmReceipts, RowKey(hash))? {
        Some(Record::EvmReceipt(receipt)) => Ok(*receipt),
        _ => Err(CliError::new(
            "unknown_record",
            format!("no transaction 0x{hash} has called a contract"),
        )),
    }
}

fn reason(receipt: &EvmReceiptRecord) -> Option<String> {
    let call = receipt.calls.last().filter(|_| receipt.result == ResultCode::Reverted)?;
    Some(revert_text(&call.output.clone().into()))
}

fn print_receipt(receipt: &EvmReceiptRecord) {
    for call in &receipt.calls {
        match (call.to, call.created) {
            (Some(to), _) => say!("Called {}.", bold(&to.to_string())),
            (None, Some(created)) => say!("Deployed {}.", bold(&created.to_string())),
            (None, None) => say!("Deployed nothing."),
        }
        say!("  from    {}", call.from);
        say!("  gas     {}", grouped(call.gas_used));
        if !call.output.is_empty() {
            let rest = if call.output.len() < call.output_bytes as usize { "…" } else { "" };
            say!("  output  {}{rest}", hex::encode_prefixed(&call.output));
        }
        for log in &call.logs {
            say!("  log     {}", log.address);
            log.topics.iter().for_each(|topic| say!("    topic 0x{topic}"));
            say!("    data  {}", hex::encode_prefixed(&log.data));
        }
    }
    let reason = reason(receipt).map_or(String::new(), |reason| format!(": {reason}"));
    say!("  result  {}{reason}", receipt.result.code());
}

fn transact(
    ctx: &Context,
    session: &Session,
    sender: &SenderArgs,
    operation: impl FnOnce(WalletId) -> ContractOperation,
) -> CliResult {
    let from = session.book.wallet(&sender.from)?;
    let (owner, operations) = (wallet::find(session, from)?.owner, vec![operation(from).into()]);
    let sent =
        send_cosigned(ctx, session, &[owner], operations, &sender.sign).map_err(|error| {
            if error.code == "not_permitted" {
                return error
                    .hint("only operators may deploy here: pass an operator's wallet as --from");
            }
            let failed = error.transaction.as_ref().filter(|_| error.code == "reverted");
            match failed.and_then(|it| reason(&receipt(session, it.id.0).ok()?)) {
                Some(reason) => {
                    CliError { message: format!("{} Reason: {reason}", error.message), ..error }
                }
                None => error,
            }
        })?;
    let SendOutcome::Recorded { id, .. } = sent else {
        return print_sent(ctx, json!({}), &sent, "", "");
    };
    // The transaction has succeeded, so this must not look like a reason to repeat it.
    let receipt = receipt(session, id.0).inspect_err(|error| {
        kanjo_cli_kit::output::text::note(&format!(
            "warning: cannot read the receipt: {}",
            error.message
        ));
    });
    let address = receipt.iter().flat_map(|it| &it.calls).find_map(|call| call.created);
    ctx.output(
        &json!({ "address": address, "receipt": receipt.as_ref().ok(), "sent": sent }),
        || {
            receipt.iter().for_each(print_receipt);
            say!("  {}", dim(&sent.summary()));
        },
    )
}

fn simulate(ctx: &Context, args: &CallArgs, from: Option<&str>) -> CliResult {
    let session = ctx.session()?;
    let (to, input, function) = args.resolve(&session)?;
    let from = from.map(|from| abi::resolve(&session, from)).transpose()?;
    let request = |method, params| {
        let response = session.client.ethereum(method, &params)?;
        EthereumClient::result_of::<Bytes>(method, &response).map_err(ethereum_error)
    };
    let output =
        request("eth_call", json!([{ "from": from, "to": to, "data": Bytes::from(input) }]))?;
    if output.is_empty() && request("eth_getCode", json!([to]))?.is_empty() {
        return Err(CliError::new("unknown_contract", format!("there is no contract at {to}")));
    }
    let values = match function.filter(|function| !function.outputs.is_empty()) {
        None => vec![json!(output)],
        Some(function) => {
            let mismatch =
                |_| CliError::new("bad_output", format!("{output} is not of the return types"));
            function
                .abi_decode_output(&output)
                .map_err(mismatch)?
                .iter()
                .map(abi::to_json)
                .collect()
        }
    };
    ctx.output(&json!({ "output": output, "values": values }), || {
        for value in &values {
            say!(
                "{}",
                value.as_str().map_or(value.to_string(), |text| text.escape_debug().to_string())
            );
        }
    })
}
