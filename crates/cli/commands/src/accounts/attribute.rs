//! `kanjo attribute`: personal attributes. Values are stored locally; the ledger records only a
//! commitment to each value and, later, its erasure.

use super::payee_name;
use crate::attributes::AttributeStore;
use crate::listing::{self, ListArgs};
use clap::{Args, Subcommand};
use kanjo_api::payee_name::PAYEE_NAME;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, green, red, utc};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, pick_signer, send_cosigned};
use kanjo_client::AttributeOpening;
use kanjo_client::Optional as _;
use kanjo_types::record::auxiliary::AttributeRecord;
use kanjo_types::record::{Record, RowKey, Table as LedgerTable};
use kanjo_types::{Hash, Operation, UserId};
use serde_json::json;
use std::io::Read;

/// Personal attributes.
#[derive(Debug, Subcommand)]
pub enum AttributeCommand {
    /// Store an attribute locally and record its commitment on the ledger. The user or their
    /// sponsor signs.
    #[command(after_help = "Example:\n  \
        kanjo attribute set alice legal_name \"Alice Example\" --as operator\n  \
        kanjo attribute set alice passport - < passport.txt\n  \
        kanjo attribute set shop payee_name \"Example Shop Ltd\"\n\n\
        Only a salted hash is sent to the ledger. The signer becomes the attribute's custodian.\n\
        The sponsor signs a payee_name, which is also published: anyone who knows one of the\n\
        user's wallets can read it until it is erased.")]
    Set(SetArgs),
    /// Publish the locally stored payee names again, as is needed after a restore.
    #[command(
        after_help = "Example:\n  kanjo attribute publish\n  kanjo attribute publish shop\n\n\
        Exits with 1 if the ledger does not attest one of them; the others are still published."
    )]
    Publish {
        /// Only the name of this user: id or local name.
        user: Option<String>,
    },
    /// Show the locally stored value and salt, for disclosure, and the ledger's record.
    #[command(after_help = "Example:\n  kanjo attribute show alice legal_name")]
    Show {
        /// User id or local name.
        user: String,
        /// Attribute name.
        name: String,
    },
    /// Check a disclosed value and its salt against the ledger.
    #[command(after_help = "Example:\n  \
        kanjo attribute check alice legal_name --value \"Alice Example\" --salt 9f3c…\n\n\
        Exits with 0 if the value and salt match the commitment, and with 1 if they do not.")]
    Check(CheckArgs),
    /// Erase a locally stored attribute, then record the erasure on the ledger.
    #[command(after_help = "Example:\n  kanjo attribute erase alice legal_name\n\n\
        The file is overwritten and removed. You must erase other copies, backups and old file\n\
        system blocks yourself: the ledger records your declaration that you did.")]
    Erase(EraseArgs),
    /// List a user's attributes that have commitments on the ledger.
    #[command(after_help = "Example:\n  kanjo attribute list alice")]
    List(ListArgs),
}

/// Options of `kanjo attribute set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// User id or local name.
    user: String,
    /// Name of the attribute, such as legal_name: a-z, 0-9 and _.
    name: String,
    /// The value. Use "-" to read it from standard input and keep it out of the shell history.
    value: String,
    /// The signer, who becomes the custodian: the user or their sponsor.
    #[arg(long = "as", value_name = "USER")]
    author: Option<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo attribute check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// User id or local name.
    user: String,
    /// Attribute name.
    name: String,
    /// The value that was disclosed.
    #[arg(long)]
    value: String,
    /// The salt that was disclosed, 64 hexadecimal digits.
    #[arg(long, value_name = "HEX")]
    salt: Hash,
}

/// Options of `kanjo attribute erase`.
#[derive(Debug, Args)]
pub struct EraseArgs {
    /// User id or local name.
    user: String,
    /// Attribute name.
    name: String,
    /// The signer: the custodian or the user.
    #[arg(long = "as", value_name = "USER")]
    author: Option<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Maximum size of a value read from standard input, in bytes.
const VALUE_BYTES_MAX: u64 = 64 << 10;

/// Runs `kanjo attribute`.
pub fn attribute(ctx: &Context, command: AttributeCommand) -> CliResult {
    match command {
        AttributeCommand::Set(args) => set(ctx, &args),
        AttributeCommand::Publish { user } => payee_name::publish_stored(ctx, user.as_ref()),
        AttributeCommand::Show { user, name } => show(ctx, &user, &name),
        AttributeCommand::Check(args) => check(ctx, &args),
        AttributeCommand::Erase(args) => erase(ctx, &args),
        AttributeCommand::List(list) => show_list(ctx, list),
    }
}

fn store(ctx: &Context, session: &Session) -> AttributeStore {
    AttributeStore::new(ctx.home.directory(), session.status.chain)
}

fn read_value(given: &str) -> CliResult<String> {
    if given != "-" {
        return Ok(given.to_owned());
    }
    let mut text = String::new();
    let mut input = std::io::stdin().take(VALUE_BYTES_MAX + 1);
    input.read_to_string(&mut text).map_err(|error| CliError::new("file", error))?;
    if text.len() as u64 > VALUE_BYTES_MAX {
        return Err(CliError::usage("the value is larger than 64 KiB"));
    }
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Fetches the attribute's record from the ledger, if there is one.
fn fetch_record(session: &Session, user: UserId, name: &str) -> CliResult<Option<AttributeRecord>> {
    let view = session.client.record(LedgerTable::Attributes, RowKey::attribute(user, name));
    match view.optional()?.map(|view| view.record) {
        Some(Record::Attribute(record)) => Ok(Some(*record)),
        Some(_) => Err(listing::unexpected_record()),
        None => Ok(None),
    }
}

fn sponsor_of(session: &Session, user: UserId) -> CliResult<UserId> {
    match session.client.user(user)?.current.record {
        Record::User(record) => Ok(record.sponsor),
        _ => Err(listing::unexpected_record()),
    }
}

fn set(ctx: &Context, args: &SetArgs) -> CliResult {
    let session = ctx.session()?;
    let user = session.book.user(&args.user)?;
    if args.sign.draft.is_some() {
        return Err(CliError::usage(
            "an attribute must be signed on the machine that stores it; omit --draft",
        ));
    }
    let (sponsor, value) = (sponsor_of(&session, user)?, read_value(&args.value)?);
    let is_payee_name = args.name == PAYEE_NAME;
    let (opening, candidates) = if is_payee_name {
        (payee_name::opening(&value)?, vec![sponsor])
    } else {
        (AttributeOpening::generate(&args.name, &value)?, vec![user, sponsor])
    };
    let author = pick_signer(ctx, &session, &candidates, args.author.as_ref(), &args.sign)?;
    if is_payee_name {
        payee_name::check_sponsor(&session, user, author)?;
    }
    let store = store(ctx, &session);
    let sent = store.commit(&[(user, opening.clone())], || {
        send_cosigned(ctx, &session, &[author], vec![opening.operation(user)], &args.sign)
    })?;
    let published = is_payee_name.then(|| payee_name::publish(&session.client, user, &opening));
    let published = published.transpose()?;
    let path = store.path(user, &args.name)?;
    let json = json!({
        "user": user, "name": args.name, "commitment": opening.commitment(), "custodian": author,
        "file": path, "published": published, "sent": sent,
    });
    ctx.output(&json, || {
        say!("Recorded a commitment to {} of {}.", bold(&args.name), session.user_label(user));
        say!("  commitment  {}", opening.commitment());
        say!("  custodian   {}", session.user_label(author));
        say!("  stored in   {}", path.display());
        if published.is_some() {
            say!("  published   to anyone who knows one of the user's wallets");
        }
        say!("  {}", dim(&sent.summary()));
    })
}

fn show(ctx: &Context, user: &str, name: &str) -> CliResult {
    let session = ctx.session()?;
    let user = crate::lookup::user(&session, user)?;
    let stored = store(ctx, &session).load(user, name)?;
    let record = fetch_record(&session, user, name)?;
    if stored.is_none() && record.is_none() {
        return Err(CliError::new("unknown_attribute", format!("there is no attribute {name}"))
            .hint("list the attributes: kanjo attribute list USER"));
    }
    let opens = stored.as_ref().zip(record.as_ref());
    let opens = opens.map(|(stored, record)| stored.commitment() == record.commitment);
    let json = json!({ "user": user, "stored": stored, "record": record, "matches": opens });
    ctx.output(&json, || {
        say!("{} of {}", bold(name), session.user_label(user));
        match &stored {
            Some(stored) => {
                say!("  value       {}", stored.value);
                say!("  salt        {}", stored.salt);
            }
            None => say!("  value       not stored locally"),
        }
        if let Some(record) = &record {
            say!("  commitment  {}", record.commitment);
            say!("  custodian   {}", session.user_label(record.custodian));
            if let Some(erased_ms) = record.erased_ms {
                say!("  erased      {}", utc(erased_ms));
            }
        }
        match opens {
            Some(true) => say!("  {} the local value matches the commitment", green("✓")),
            Some(false) => say!("  {} the local value does not match the commitment", red("✗")),
            None => {}
        }
    })
}

fn check(ctx: &Context, args: &CheckArgs) -> CliResult {
    let session = ctx.session()?;
    let user = session.book.user(&args.user)?;
    let record = fetch_record(&session, user, &args.name)?.ok_or_else(|| {
        let name = session.user_label(user);
        CliError::new("unknown_attribute", format!("{name} has no attribute {}", args.name))
            .hint("list the attributes: kanjo attribute list USER")
    })?;
    let opening =
        AttributeOpening { name: args.name.clone(), value: args.value.clone(), salt: args.salt };
    if opening.commitment() != record.commitment {
        return Err(CliError::new(
            "commitment_mismatch",
            "the value and salt do not match the commitment on the ledger",
        )
        .hint("request both again from the custodian; whitespace is significant"));
    }
    let json = json!({
        "ok": true, "commitment": record.commitment, "custodian": record.custodian,
        "erased_ms": record.erased_ms,
    });
    ctx.output(&json, || {
        let name = session.user_label(user);
        say!("{} This is the {} of {name}.", green("✓"), bold(&args.name));
        say!("  committed to by {}", session.user_label(record.custodian));
        if let Some(erased_ms) = record.erased_ms {
            say!("  declared erased {}", utc(erased_ms));
        }
    })
}

fn erase(ctx: &Context, args: &EraseArgs) -> CliResult {
    let session = ctx.session()?;
    let user = session.book.user(&args.user)?;
    let record = fetch_record(&session, user, &args.name)?;
    let record = record.ok_or_else(|| {
        let name = session.user_label(user);
        CliError::new("unknown_attribute", format!("{name} has no attribute {}", args.name))
            .hint("list the attributes: kanjo attribute list USER")
    })?;
    let candidates = [record.custodian, user];
    // Choose the signer first, so that a missing key is reported before anything is erased.
    let author = pick_signer(ctx, &session, &candidates, args.author.as_ref(), &args.sign)?;
    let store = store(ctx, &session);
    let was_stored = store.erase(user, &args.name)?;
    let operations = vec![Operation::EraseAttribute { user, name: args.name.clone() }];
    let sent = send_cosigned(ctx, &session, &[author], operations, &args.sign)?;
    let json = json!({
        "user": user, "name": args.name, "file_erased": was_stored, "sent": sent,
    });
    ctx.output(&json, || {
        let (what, name) = (bold(&args.name), session.user_label(user));
        if was_stored {
            say!("Erased {what} of {name} locally: the file was overwritten and removed.");
        } else {
            say!("{what} of {name} was not stored locally.");
        }
        if matches!(sent, SendOutcome::Recorded { .. }) {
            say!("  the ledger records the erasure by {}", session.user_label(author));
        }
        say!("  {}", dim(&sent.summary()));
    })
}

fn show_list(ctx: &Context, list: ListArgs) -> CliResult {
    let session = ctx.session()?;
    let store = store(ctx, &session);
    // Attributes belong to users, so resolve the name as a user even if a wallet has the same name.
    let page = listing::page(&session, LedgerTable::Attributes, &ListArgs { user: true, ..list })?;
    let table = Table::new(&[
        ("user", Align::Left),
        ("attribute", Align::Left),
        ("custodian", Align::Left),
        ("erased", Align::Left),
        ("stored locally", Align::Left),
    ]);
    listing::print_page(ctx, &page, table, |record| match record {
        Record::Attribute(one) => {
            let stored = store.load(one.user, &one.name).ok().flatten().is_some();
            Some(vec![
                session.user_label(one.user),
                one.name.clone(),
                session.user_label(one.custodian),
                one.erased_ms.map_or_else(String::new, utc),
                if stored { "yes" } else { "no" }.to_owned(),
            ])
        }
        _ => None,
    })
}
