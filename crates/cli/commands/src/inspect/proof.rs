//! `kanjo proof`: fetches proofs from a node and verifies them offline against a genesis file.

use super::document::{Attachments, Document, parse};
use super::subject::{Names, genesis_token, parse_subject, parse_table, row_key};
use super::{effects, payees};
use crate::lookup;
use clap::{Args, Subcommand};
use kanjo_api::zones::Order;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::{bold, green};
use kanjo_cli_kit::say;
use kanjo_cli_kit::trust::{TrustArgs, parse_trusted_header, proof_error};
use kanjo_proof::statement::{Fact, Statement};
use kanjo_proof::{Proof, ProofFile, Subject, TrustPolicy, TrustedHeader};
use kanjo_types::money::Leg;
use kanjo_types::record::RowKey;
use kanjo_types::zone::order::Payee;
use kanjo_types::{ChainId, Genesis, Record, Table, TokenId, TransactionId};
use serde_json::json;
use std::path::{Path, PathBuf};

/// Proofs: fetch one from a node, or verify one offline against a genesis file.
#[derive(Debug, Subcommand)]
pub enum ProofCommand {
    /// Prove a wallet's existence and balances, or its absence.
    ///
    /// A proof holds up to 1,000 balances. For a wallet with more, it states the range of tokens
    /// for which it is complete; continue after that range with --from-token.
    #[command(after_help = "Example:\n  kanjo proof wallet alice --out alice.proof")]
    Wallet {
        /// Wallet id, local name or external id.
        wallet: String,
        /// Prove only the balances from this token number on.
        #[arg(long, value_name = "N", default_value_t = 0)]
        from_token: u32,
        /// Where the proof is written.
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove a wallet's current or past balance in one token, or that it never held the token.
    #[command(after_help = "Example:\n  kanjo proof state alice JPY --out alice-jpy.proof\n  \
        kanjo proof state alice JPY --version 3 --out version-3.proof")]
    State {
        /// Wallet id, local name or external id.
        wallet: String,
        /// Token symbol or number.
        token: String,
        /// Prove this earlier version of the balance.
        #[arg(long, value_name = "N")]
        version: Option<u64>,
        /// Where the proof is written.
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove a user's existence and keys, or the user's absence.
    #[command(after_help = "Example:\n  kanjo proof user alice --out alice-keys.proof")]
    User {
        /// User id, local name or external id.
        user: String,
        /// Where the proof is written.
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove a token's definition and supply.
    #[command(after_help = "Example:\n  kanjo proof token JPY --out jpy.proof")]
    Token {
        /// Token symbol or number.
        token: String,
        /// Where the proof is written.
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove that a transaction is in a final block, with its result.
    ///
    /// The file for a capture also proves the hold, and so the payer, the payee and the amount.
    #[command(after_help = "Example:\n  kanjo proof tx 9f3c… --out receipt.proof")]
    Tx {
        /// Transaction id.
        #[arg(value_parser = transaction_id)]
        id: TransactionId,
        /// Where the proof is written.
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove that a block is part of the ledger.
    #[command(after_help = "Example:\n  kanjo proof block 7 --out block-7.proof")]
    Block {
        /// Block height.
        height: u64,
        /// Where the proof is written.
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
        /// Where the proof is written.
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove the content or absence of a row in any table.
    #[command(after_help = "Example:\n  kanjo proof record actions kja1… --out action.proof\n  \
        kanjo proof record freezes JPY/alice --out frozen.proof\n\n\
        Keys: an id; WALLET/SYMBOL in wallet_states and terms; SYMBOL/ROLE or USER/guardian in\n\
        authorities; SYMBOL/WALLET, SYMBOL/USER or SYMBOL/* in freezes; TX/SYMBOL in reversals;\n\
        USER/NAME in attributes; ADDRESS in evm_accounts; ADDRESS/SLOT in evm_storage; a hash in\n\
        evm_code and evm_receipts; NAME in bridges; NAME/SYMBOL in bridge_tokens; NAME/outbound/N or\n\
        NAME/inbound/N in bridge_transfers; USER/payment/ID, USER/user/ID or USER/wallet/ID in\n\
        external_ids, where USER gave the id; or 64 hexadecimal digits.")]
    Record {
        /// Table, such as bundles, actions, terms, freezes, claims.
        #[arg(value_parser = parse_table)]
        table: Table,
        /// Key of the row.
        key: String,
        /// Where the proof is written.
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Prove how a transaction was reversed, or that it was not.
    ///
    /// A payment between banks is reversed in the payee's token. Name either one.
    #[command(
        after_help = "Example:\n  kanjo proof reversal 9f3c… --token JPY --out reversal.proof"
    )]
    Reversal {
        /// Transaction id.
        tx: TransactionId,
        /// Token symbol or number.
        #[arg(long, value_name = "SYMBOL")]
        token: String,
        /// Where the proof is written.
        #[command(flatten)]
        out: OutputArgs,
    },
    /// Connect a proof file to a trusted header, so that 'check --trusted-header' works offline.
    #[command(after_help = "Example:\n  kanjo proof link alice.proof --trusted-header 90:5528e8…")]
    Link {
        /// The proof file, which is rewritten.
        file: PathBuf,
        /// Height and hash of the header.
        #[arg(long, value_name = "HEIGHT:HASH", value_parser = parse_trusted_header)]
        trusted_header: TrustedHeader,
    },
    /// Verify a proof offline, trusting only the genesis file.
    Check(CheckArgs),
}

/// Parses a transaction id, and tells whoever gives an Ethereum hash where to find the id.
fn transaction_id(text: &str) -> Result<TransactionId, Box<dyn std::error::Error + Send + Sync>> {
    if text.starts_with("0x") {
        return Err("this is an Ethereum hash; its receipt has the id in kanjoTransaction".into());
    }
    Ok(text.parse()?)
}

/// Options of `kanjo proof check`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo proof check alice.proof --genesis genesis.json\n  \
    kanjo proof check alice.proof --genesis genesis.json --expect wallet:alice --max-age 10m\n  \
    kanjo proof check payment.proof --genesis genesis.json --with eur.proof\n\n\
    Subjects: wallet:WALLET, state:WALLET/TOKEN, user:USER, token:TOKEN, tx:ID, block:HEIGHT,\n\
    extends:FROM..TO, reversal:TX/TOKEN, or TABLE:KEY with a key as in 'kanjo help proof record'.\n\
    statement:WALLET/TOKEN/FROM..TO@ZONE is a whole statement; the dates and @ZONE are optional.\n\
    KEY@N is version N of a row, and TABLE:KEY..KEY a range of rows. A token that is neither in\n\
    the genesis nor in the file is given by its number. That of a reversal is the payee's.\n\n\
    Exits with 0 if the proof is accepted, and with 1 if it is not. A transaction that failed has\n\
    a valid proof too, which says so.")]
pub struct CheckArgs {
    /// The proof file.
    file: PathBuf,
    /// The ledger's genesis file, from a source you trust.
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// Refuse a proof that does not show this subject.
    #[arg(long, value_name = "KIND:KEY")]
    expect: Option<String>,
    /// Refuse a proof that is not about the current state of this wallet (id or local name), in one
    /// token or in all.
    #[arg(long, value_name = "WALLET", conflicts_with = "expect")]
    wallet: Option<String>,
    /// A proof of a token, hold or bundle that the first one refers to, so that its symbol,
    /// decimals or wallets are shown. Can be repeated.
    #[arg(long, value_name = "FILE")]
    with: Vec<PathBuf>,
    #[command(flatten)]
    trust: TrustArgs,
}

/// Options of the commands that fetch a proof.
#[derive(Debug, Args)]
pub struct OutputArgs {
    /// Write the proof to FILE instead of standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Verify the proof and its subject against this genesis file before writing it.
    #[arg(long, value_name = "FILE")]
    genesis: Option<PathBuf>,
    #[command(flatten)]
    trust: TrustArgs,
}

/// Runs `kanjo proof`.
pub fn proof(ctx: &Context, command: &ProofCommand) -> CliResult {
    match command {
        ProofCommand::Check(args) => return check(ctx, args),
        ProofCommand::Link { file, trusted_header } => {
            let client = ctx.client()?;
            let mut document = Document::read(file, client.status()?.chain)?;
            document.link(&client, *trusted_header)?;
            return write_proof(ctx, file, &document.to_json()?, None);
        }
        _ => {}
    }
    let session = ctx.session()?;
    let (text, subject, args) = fetch(&session, command)?;
    let proof = parse("the node's proof", &text, session.status.chain)?;
    let mut document = Document::fetch(&session, proof);
    if let Some(trusted) = args.trust.trusted_header() {
        document.link(&session.client, trusted)?;
    }
    let text = document.to_json()?;
    let verified = args.genesis.as_deref().map(|path| -> CliResult<_> {
        let genesis = read_genesis(path)?;
        let policy = TrustPolicy { subject: Some(subject), ..args.trust.policy() };
        let statement = document.proof.check_with_policy(&genesis, &policy);
        let statement = statement.map_err(|error| proof_error(&error))?;
        let attached = document.verify_attachments(ctx, &statement, &genesis, &[], &args.trust)?;
        Ok((statement, genesis, attached))
    });
    let verified = verified.transpose()?;
    let Some(path) = &args.out else {
        kanjo_cli_kit::output::text::line(text.trim_end());
        return Ok(());
    };
    write_proof(ctx, path, &text, verified)
}

/// Reads a proof file that should belong to the ledger `chain`, without verifying it.
pub fn read_proof(file: &Path, chain: ChainId) -> CliResult<ProofFile> {
    Ok(Document::read(file, chain)?.proof)
}

fn write_proof(
    ctx: &Context,
    path: &Path,
    text: &str,
    verified: Option<(Statement, Genesis, Attachments)>,
) -> CliResult {
    std::fs::write(path, text).map_err(|error| CliError::file(path, error))?;
    let statement = verified.as_ref().map(|(statement, ..)| statement);
    let book = verified.as_ref().map(|(_, genesis, _)| ctx.home.book(genesis.chain_id()));
    let book = book.transpose()?;
    ctx.output(&json!({ "file": path, "bytes": text.len(), "statement": statement }), || {
        say!("Proof written to {}, {} bytes.", bold(&path.display().to_string()), text.len());
        match verified.as_ref().zip(book.as_ref()) {
            Some(((statement, genesis, attached), book)) => {
                let labels = Labels::new(book, &attached.records).quiet();
                print_statement(statement, genesis, attached, &labels);
            }
            None => ctx.suggest(&format!("proof check {} --genesis GENESIS_FILE", path.display())),
        }
    })
}

/// Fetches the proof that `command` asks for, and returns it with the subject that it must have.
fn fetch<'a>(
    session: &Session,
    command: &'a ProofCommand,
) -> CliResult<(String, Subject, &'a OutputArgs)> {
    let (client, book) = (&session.client, &session.book);
    let token = |text: &str| session.token(text).map(|token| token.id);
    let row = |table, key| Subject::Row { table, key };
    let (text, subject, out) = match command {
        ProofCommand::Wallet { wallet, from_token, out } => {
            let (wallet, from) = (lookup::wallet(session, wallet)?, TokenId(*from_token));
            (client.proof_of_wallet_page(wallet, from), Subject::WalletPage { wallet, from }, out)
        }
        ProofCommand::State { wallet, token: symbol, version, out } => {
            let (wallet, token) = (lookup::wallet(session, wallet)?, token(symbol)?);
            let (table, key) = (Table::WalletStates, RowKey::wallet_state(wallet, token));
            let past = version.map(|version| Subject::Version { table, key, version });
            (client.proof_of_state(wallet, token, *version), past.unwrap_or(row(table, key)), out)
        }
        ProofCommand::User { user, out } => {
            let user = lookup::user(session, user)?;
            (client.proof_of_user(user), row(Table::Users, RowKey::user(user)), out)
        }
        ProofCommand::Token { token: text, out } => {
            let token = text.parse().map(TokenId).or_else(|_| token(text))?;
            (client.proof_of_token(token), row(Table::Tokens, RowKey::token(token)), out)
        }
        ProofCommand::Tx { id, out } => {
            (client.proof_of_transaction(*id), Subject::Transaction { id: *id }, out)
        }
        ProofCommand::Block { height, out } => {
            (client.proof_of_block(*height), Subject::Block { height: *height }, out)
        }
        ProofCommand::Extends { from, to, out } => {
            (client.proof_of_extension(*from, *to), Subject::Extends { from: *from, to: *to }, out)
        }
        ProofCommand::Record { table, key, out } => {
            let key = row_key(&Names { book, token: &token }, *table, key)?;
            let (text, subject) = client.proof_of_last_version(*table, key)?;
            (Ok(text), subject, out)
        }
        ProofCommand::Reversal { tx, token: symbol, out } => {
            let (text, token) = fetch_reversal(session, *tx, token(symbol)?)?;
            (Ok(text), row(Table::Reversals, RowKey::reversal(*tx, token)), out)
        }
        ProofCommand::Link { .. } | ProofCommand::Check(_) => {
            return Err(CliError::usage("this command takes an existing proof"));
        }
    };
    Ok((text?, subject, out))
}

/// Fetches the proof of how the payments of a transaction in `token` were reversed, and returns it
/// with the token that it is about. Between banks, that is the payee's.
fn fetch_reversal(
    session: &Session,
    id: TransactionId,
    token: TokenId,
) -> CliResult<(String, TokenId)> {
    let client = &session.client;
    let text = client.proof_of_reversal(id, token)?;
    if let Proof::Reversal(proof) = parse("the node's proof", &text, session.status.chain)?.proof
        && let Record::Reversal(reversal) = &proof.reversal.row.record
    {
        return Ok((text, reversal.token));
    }
    // An absence in a token that nobody got would say nothing.
    match payees::other_token_only(&client.transaction(id)?, token) {
        Some(other) => Ok((client.proof_of_reversal(id, other)?, other)),
        None => Ok((text, token)),
    }
}

fn check(ctx: &Context, args: &CheckArgs) -> CliResult {
    // The genesis comes first, because its version decides whether the proof can be parsed.
    let genesis = read_genesis(&args.genesis)?;
    let document = Document::read(&args.file, genesis.chain_id())?;
    let book = ctx.home.book(genesis.chain_id())?;
    let subject = match (&args.expect, &args.wallet) {
        (Some(text), _) => {
            let token = |text: &str| {
                genesis_token(&genesis, text)
                    .or_else(|error| document.token(text, &genesis, &args.trust).ok_or(error))
            };
            Some(parse_subject(&Names { book: &book, token: &token }, text)?)
        }
        (_, Some(wallet)) => Some(Subject::AboutWallet { wallet: book.wallet(wallet)? }),
        (None, None) => None,
    };
    let policy = TrustPolicy { subject, ..args.trust.policy() };
    let statement = document.proof.check_with_policy(&genesis, &policy);
    let statement = statement.map_err(|error| proof_error(&error))?;
    let mut json = json!({ "ok": true, "statement": statement });
    if let (Some(fields), Some(order)) = (json.as_object_mut(), proven_order(&statement)) {
        fields.insert("order".to_owned(), json!(order));
    }
    let further = args.with.iter().map(|file| read_proof(file, genesis.chain_id()));
    let further = further.collect::<CliResult<Vec<_>>>()?;
    let attached = document.verify_attachments(ctx, &statement, &genesis, &further, &args.trust)?;
    let labels = Labels::new(&book, &attached.records).quiet();
    if let Some(fields) = json.as_object_mut() {
        let tokens = document.tokens().into_iter().filter_map(|token| {
            let it = labels.token(token)?;
            Some(json!({ "token": token, "symbol": it.symbol, "decimals": it.decimals }))
        });
        fields.insert("tokens".to_owned(), tokens.collect());
        if let Fact::Transaction { transaction, receipt, .. } = &statement.fact {
            let operations = &transaction.body.operations;
            let movements = effects::movements(operations, receipt, &attached, &labels);
            fields.insert("movements".to_owned(), movements);
        }
    }
    ctx.output(&json, || print_statement(&statement, &genesis, &attached, &labels))
}

/// Returns the order in a proven packet or receipt, if it holds one.
pub fn proven_order(statement: &Statement) -> Option<Order> {
    match &statement.fact {
        Fact::State { record } | Fact::Version { record, .. } => Order::of(record),
        _ => None,
    }
}

fn print_order(order: &Order) {
    let Order { id, amount, token, payer, reference, .. } = order;
    let payee = match order.payee {
        Payee::User(user) => format!("user {user}"),
        Payee::Wallet(wallet) => format!("wallet {wallet}"),
    };
    say!("  order {id} is {}", bold(order.status.name()));
    say!(
        "    {amount} smallest units of token {token} from user {payer} to {payee}, reference {reference:?}"
    );
    if let Some(token) = order.payee_token {
        say!("    the payee is paid in token {token} of the financial zone");
    }
    for Leg { amount, token, from, to, .. } in &order.goods {
        say!(
            "    against {amount} smallest units of token {token} from wallet {from} to wallet {to}"
        );
    }
}

fn print_statement(
    statement: &Statement,
    genesis: &Genesis,
    attached: &Attachments,
    labels: &Labels<'_>,
) {
    say!("{} Verified against the genesis of {}:", green("✓"), bold(&genesis.name));
    say!();
    proven_order(statement).iter().for_each(print_order);
    if let Fact::Transaction { transaction, receipt, .. } = &statement.fact {
        effects::print(&transaction.body.operations, receipt, attached, labels);
    }
    let text = statement.display(&|token, amount| labels.money(token, amount)).to_string();
    text.lines().for_each(|line| say!("  {line}"));
}
