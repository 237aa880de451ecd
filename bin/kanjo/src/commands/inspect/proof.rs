//! `kanjo proof`: fetches proofs from a node and verifies them offline against a genesis file.

use crate::args::{ArgError, parse_role, resolve_subject};
use crate::context::{Context, Session};
use crate::error::{CliError, CliResult};
use crate::output::text::{bold, dim, green, group_digits};
use crate::say;
use clap::{Args, Subcommand};
use kanjo_client::{Subject, table_name};
use kanjo_proof::ProofFile;
use kanjo_proof::statement::{Fact, Statement};
use kanjo_types::id::ParseIdError;
use kanjo_types::money::{FreezeTarget, Role, Scope};
use kanjo_types::record::{RowKey, WalletStateRecord};
use kanjo_types::{
    ActionId, BundleId, ClaimId, Genesis, Hash, NettingId, PendingId, Record, RelationId,
    ScheduleId, Table, TransactionId,
};
use serde_json::json;
use std::num::ParseIntError;
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// Proofs: fetch one from a node, or verify one offline against a genesis file.
#[derive(Debug, Subcommand)]
pub enum ProofCommand {
    /// Prove a wallet's existence and balances, or its absence.
    #[command(after_help = "Example:\n  kanjo proof wallet alice --out alice.proof")]
    Wallet {
        /// Wallet id or local name.
        wallet: String,
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove a wallet's current or past balance in one token, or that it never held the token.
    #[command(after_help = "Example:\n  kanjo proof state alice JPY --out alice-jpy.proof\n  \
        kanjo proof state alice JPY --version 3 --out version-3.proof")]
    State {
        /// Wallet id or local name.
        wallet: String,
        /// Token symbol or number.
        token: String,
        /// Prove this earlier version of the balance.
        #[arg(long, value_name = "N")]
        version: Option<u64>,
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove a user's existence and keys, or the user's absence.
    #[command(after_help = "Example:\n  kanjo proof user alice --out alice-keys.proof")]
    User {
        /// User id or local name.
        user: String,
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove a token's definition and supply.
    #[command(after_help = "Example:\n  kanjo proof token JPY --out jpy.proof")]
    Token {
        /// Token symbol or number.
        token: String,
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove that a transaction is in a final block, with its result.
    #[command(after_help = "Example:\n  kanjo proof tx 9f3c… --out receipt.proof")]
    Tx {
        /// Transaction id.
        id: TransactionId,
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove that a block is part of the ledger.
    #[command(after_help = "Example:\n  kanjo proof block 7 --out block-7.proof")]
    Block {
        /// Block height.
        height: u64,
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove that the ledger at one height extends the ledger at an earlier height (consistency
    /// proof).
    #[command(after_help = "Example:\n  kanjo proof extends 7 90 --out extends.proof")]
    Extends {
        /// The earlier height.
        from: u64,
        /// The later height.
        to: u64,
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove the content or absence of a row in any table.
    #[command(after_help = "Example:\n  kanjo proof record actions kja1… --out action.proof\n  \
        kanjo proof record freezes JPY/alice --out frozen.proof\n\n\
        Keys: an id; WALLET/SYMBOL in wallet_states and terms; SYMBOL/ROLE or USER/guardian in\n\
        authorities; SYMBOL/WALLET, SYMBOL/USER or SYMBOL/* in freezes; TX/SYMBOL in reversals;\n\
        USER/NAME in attributes; or 64 hexadecimal digits.")]
    Record {
        /// Table, such as pending_payments, actions, terms, freezes, claims.
        #[arg(value_parser = parse_table)]
        table: Table,
        /// Key of the row.
        key: String,
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove how a transaction was reversed, or that it was not.
    #[command(
        after_help = "Example:\n  kanjo proof reversal 9f3c… --token JPY --out reversal.proof"
    )]
    Reversal {
        /// Transaction id.
        tx: TransactionId,
        /// Token symbol or number.
        #[arg(long, value_name = "SYMBOL")]
        token: String,
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Verify a proof offline, trusting only the genesis file.
    #[command(after_help = "Example:\n  kanjo proof check alice.proof --genesis genesis.json\n\n\
        Exits with 0 if the proof is valid, and with 1 if it is not.")]
    Check {
        /// The proof file.
        file: PathBuf,
        /// The ledger's genesis file, from a source you trust.
        #[arg(long, value_name = "FILE")]
        genesis: PathBuf,
    },
}

/// Output option of the commands that fetch a proof.
#[derive(Debug, Args)]
pub struct OutputArgs {
    /// Write the proof to FILE instead of standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Runs `kanjo proof`.
pub fn proof(ctx: &Context, command: &ProofCommand) -> CliResult {
    if let ProofCommand::Check { file, genesis } = command {
        return check(ctx, file, genesis);
    }
    let session = ctx.session()?;
    let (text, out) = fetch(&session, command)?;
    let Some(path) = out else {
        crate::output::text::line(text.trim_end());
        return Ok(());
    };
    std::fs::write(path, &text).map_err(|error| CliError::file(path, error))?;
    ctx.output(&json!({ "file": path, "bytes": text.len() }), || {
        say!("Proof written to {}, {} bytes.", bold(&path.display().to_string()), text.len());
        ctx.suggest(&format!("proof check {} --genesis GENESIS_FILE", path.display()));
    })
}

fn fetch<'a>(
    session: &Session,
    command: &'a ProofCommand,
) -> CliResult<(String, Option<&'a PathBuf>)> {
    let client = &session.client;
    let (text, out) = match command {
        ProofCommand::Wallet { wallet, out } => {
            (client.proof_of_wallet(session.book.wallet(wallet)?), out)
        }
        ProofCommand::State { wallet, token, version, out } => {
            let wallet = session.book.wallet(wallet)?;
            let token = session.token(token)?.id;
            (client.proof_of_state(wallet, token, *version), out)
        }
        ProofCommand::User { user, out } => (client.proof_of_user(session.book.user(user)?), out),
        ProofCommand::Token { token, out } => {
            let token = match token.parse() {
                Ok(number) => kanjo_types::TokenId(number),
                Err(_) => session.token(token)?.id,
            };
            (client.proof_of_token(token), out)
        }
        ProofCommand::Tx { id, out } => (client.proof_of_transaction(*id), out),
        ProofCommand::Block { height, out } => (client.proof_of_block(*height), out),
        ProofCommand::Extends { from, to, out } => (client.proof_of_extension(*from, *to), out),
        ProofCommand::Record { table, key, out } => {
            (client.proof_of_record(*table, row_key(session, *table, key)?), out)
        }
        ProofCommand::Reversal { tx, token, out } => {
            (client.proof_of_reversal(*tx, session.token(token)?.id), out)
        }
        ProofCommand::Check { .. } => return Err(CliError::usage("'check' does not use a node")),
    };
    Ok((text?, out.out.as_ref()))
}

fn parse_table(text: &str) -> Result<Table, ArgError> {
    let found = Table::ALL.into_iter().find(|table| table_name(*table) == text);
    found.ok_or(ArgError::Table)
}

fn number<T: FromStr<Err = ParseIntError>>(text: &str) -> CliResult<T> {
    text.parse().map_err(|error| CliError::usage(format!("'{text}': {error}")))
}

/// Parses the command-line form of a row key for `table`.
fn row_key(session: &Session, table: Table, text: &str) -> CliResult<RowKey> {
    if text.len() == 64
        && let Ok(key) = text.parse::<Hash>()
    {
        return Ok(RowKey(key));
    }
    let book = &session.book;
    let item = |id: Result<[u8; 16], ParseIdError>| {
        id.map(RowKey::item).map_err(|error| CliError::new("bad_id", error))
    };
    let parts = || {
        text.split_once('/').ok_or_else(|| {
            CliError::usage(format!(
                "a key of {} has two parts, such as alice/JPY: see 'kanjo help proof record'",
                table_name(table)
            ))
        })
    };
    let token = |text: &str| session.token(text).map(|token| token.id);
    match table {
        Table::Users => Ok(RowKey::user(book.user(text)?)),
        Table::Wallets => Ok(RowKey::wallet(book.wallet(text)?)),
        Table::Tokens => Ok(RowKey::token(token(text)?)),
        Table::PendingPayments => item(text.parse::<PendingId>().map(|id| id.0)),
        Table::Bundles => item(text.parse::<BundleId>().map(|id| id.0)),
        Table::Schedules => item(text.parse::<ScheduleId>().map(|id| id.0)),
        Table::Actions => item(text.parse::<ActionId>().map(|id| id.0)),
        Table::Claims => item(text.parse::<ClaimId>().map(|id| id.0)),
        Table::Nettings => item(text.parse::<NettingId>().map(|id| id.0)),
        Table::NettingAccounts => {
            let (netting, member) = parts()?;
            let netting = netting.parse().map_err(|error| CliError::new("bad_id", error))?;
            Ok(RowKey::netting_account(netting, number(member)?))
        }
        Table::Memberships => Ok(RowKey::epoch(number(text)?)),
        Table::Relations => Ok(RowKey::relation(RelationId(number(text)?))),
        Table::Rows | Table::NettingLimits => {
            let table = table_name(table);
            Err(CliError::usage(format!("a key of {table} must be 64 hexadecimal digits")))
        }
        Table::WalletStates | Table::Terms => {
            let (wallet, symbol) = parts()?;
            Ok(RowKey::wallet_state(book.wallet(wallet)?, token(symbol)?))
        }
        Table::Authorities => match parts()? {
            (user, "guardian") => {
                Ok(RowKey::authority(Scope::User(book.user(user)?), Role::Guardian))
            }
            (symbol, role) => {
                let role = parse_role(role)
                    .ok_or_else(|| CliError::usage(format!("'{role}' is not a token role")))?;
                Ok(RowKey::authority(Scope::Token(token(symbol)?), role))
            }
        },
        Table::Freezes => {
            let (symbol, target) = parts()?;
            let target = match target {
                "*" => FreezeTarget::Token,
                name => match resolve_subject(session, name, false)? {
                    Subject::User(user) => FreezeTarget::User(user),
                    Subject::Wallet(wallet) => FreezeTarget::Wallet(wallet),
                    Subject::Token(_) => return Err(CliError::usage("use * for the whole token")),
                },
            };
            Ok(RowKey::freeze(token(symbol)?, target))
        }
        Table::Reversals => {
            let (tx, symbol) = parts()?;
            let tx = tx.parse().map_err(|error| CliError::new("bad_id", error))?;
            Ok(RowKey::reversal(tx, token(symbol)?))
        }
        Table::Attributes => {
            let (user, name) = parts()?;
            Ok(RowKey::attribute(book.user(user)?, name))
        }
    }
}

/// Reads and validates a genesis file.
pub fn read_genesis(path: &Path) -> CliResult<Genesis> {
    kanjo_node::persist::data::read_genesis(path).map_err(|error| {
        CliError::new("genesis", error).hint(
            "use genesis.json from the data directory of a node you trust, or fetch it \
                with 'kanjo genesis --out FILE'",
        )
    })
}

fn check(ctx: &Context, file: &Path, genesis: &Path) -> CliResult {
    let genesis = read_genesis(genesis)?;
    let text = std::fs::read_to_string(file).map_err(|error| CliError::file(file, error))?;
    let proof = ProofFile::from_json(&text).map_err(|error| {
        CliError::new("bad_proof", format!("{}: {error}", file.display()))
            .hint("fetch it again: kanjo proof … --out FILE")
    })?;
    let statement = proof.check(&genesis).map_err(|error| {
        CliError::new("invalid_proof", format!("The proof is invalid: {error}."))
            .hint("do not rely on it; fetch it again, or find out where it was modified")
    })?;
    ctx.output(&json!({ "ok": true, "statement": statement }), || {
        say!("{} Verified against the genesis of {}:", green("✓"), bold(&genesis.name));
        say!();
        statement.to_string().lines().for_each(|line| say!("  {line}"));
        for line in whole_tokens(&statement, &genesis) {
            say!("{}", dim(&format!("  {line}")));
        }
    })
}

/// Formats the proven balances in tokens. Covers only genesis tokens, because the decimals of
/// other tokens are not proven.
fn whole_tokens(statement: &Statement, genesis: &Genesis) -> Vec<String> {
    let states: Vec<&WalletStateRecord> = match &statement.fact {
        Fact::State { record: Record::WalletState(state) }
        | Fact::Version { record: Record::WalletState(state), .. } => vec![state],
        Fact::Wallet { states, .. } => states.iter().collect(),
        _ => Vec::new(),
    };
    let whole = |state: &&WalletStateRecord| {
        let position = usize::try_from(state.token.0).ok()?.checked_sub(1)?;
        let token = genesis.tokens.get(position)?;
        let amount = group_digits(&state.balance.to_decimal(token.decimals));
        Some(format!("in tokens: {amount} {}", token.symbol))
    };
    states.iter().filter_map(whole).collect()
}
