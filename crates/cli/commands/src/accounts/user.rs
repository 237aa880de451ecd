//! `kanjo user`: register, list, show, label, change keys, limit, suspend.

use super::label::{LabelArgs, RelabelArgs, relabel};
use super::list::{self, FilterArgs};
use super::payee_name;
use super::quota::{self, QuotaArgs, SuspensionArgs};
use crate::attributes::AttributeStore;
use clap::{Args, Subcommand};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::reason_text;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::home::check_name;
use kanjo_cli_kit::output::text::{bold, dim, label_text, utc};
use kanjo_cli_kit::parse::ArgError;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{
    AuthoredOperations, SendOutcome, SignArgs, access_of, pick_signer, send, send_cosigned,
};
use kanjo_types::label::LabelTarget;
use kanjo_types::money::Condition;
use kanjo_types::record::Record;
use kanjo_types::{Access, Operation, UserId, WalletId};
use serde_json::json;

/// Users: register, list, show, label, change keys, limit, suspend.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Register a user with a single key, or with several keys and a signature threshold.
    #[command(after_help = "Example:\n  kanjo user create alice --key alice --with-wallet\n  \
        kanjo user create board --shared \"2 of ann,ben,cleo\"\n  \
        kanjo user create bob --key bob.pub --sponsor operator\n  \
        kanjo user create shop --key shop --with-wallet --payee-name \"Example Shop Ltd\"")]
    Create(CreateArgs),
    /// List users, or find one by its external id.
    #[command(after_help = "Example:\n  kanjo user list\n  kanjo user list --external-id C-1001")]
    List {
        /// Only those that this user has registered.
        #[arg(long, value_name = "USER")]
        sponsor: Option<String>,
        /// Which ones to list.
        #[command(flatten)]
        filter: FilterArgs,
    },
    /// Show a user's keys and wallets.
    #[command(after_help = "Example:\n  kanjo user show alice")]
    Show {
        /// User id or local name.
        user: String,
    },
    /// Set a user's external id, and replace its category and metadata.
    #[command(
        after_help = "Example:\n  kanjo user label alice --external-id C-1001 --category retail"
    )]
    Label {
        /// User id or local name.
        user: String,
        /// The changes to the label.
        #[command(flatten)]
        label: RelabelArgs,
    },
    /// Replace a user's keys. The current keys sign.
    #[command(after_help = "Example:\n  kanjo key new alice-2\n  \
        kanjo user rotate-keys alice --new-key alice-2\n  \
        kanjo user rotate-keys alice --new-key alice-2 --compromised")]
    RotateKeys(RotateArgs),
    /// End all standing authority that a user has given so far. The user signs.
    ///
    /// Use it after the guardians have replaced stolen keys. It does the same as the --compromised
    /// option of rotate-keys.
    #[command(after_help = "Example:\n  kanjo user revoke alice")]
    Revoke {
        /// User id or local name.
        user: String,
        /// Signing options.
        #[command(flatten)]
        sign: SignArgs,
    },
    /// Show a user's usage and limits, or set limits. An operator signs changes.
    #[command(after_help = "Example:\n  kanjo user quota alice\n  \
        kanjo user quota alice --set schedules=5000 --set storage_bytes=unlimited")]
    Quota(QuotaArgs),
    /// Suspend a user, who can then sign nothing. An operator signs.
    ///
    /// The user's schedules stop as they fall due. It keeps its money and can still be paid.
    /// Operators and governors cannot be suspended. For a holder of a token's role or a member of a
    /// netting, another operator, a governor or a colleague there must sign too.
    #[command(after_help = "Example:\n  kanjo user suspend mallory --reason FLOODING")]
    Suspend(SuspensionArgs),
    /// End the suspension of a user. An operator signs.
    #[command(after_help = "Example:\n  kanjo user resume mallory --reason RESOLVED")]
    Resume(SuspensionArgs),
    /// Assign a local name to a user id.
    #[command(after_help = "Example:\n  kanjo user name bob kju1…")]
    Name {
        /// Local name.
        name: String,
        /// User id.
        id: UserId,
    },
}

/// Options of `kanjo user create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Local name of the user. Default: the key's name.
    name: Option<String>,
    /// The user's key: a key name, a public key, or a file containing one.
    #[arg(long, value_name = "KEY", conflicts_with = "shared", required_unless_present = "shared")]
    key: Option<String>,
    /// Several keys with a signature threshold, such as "2 of ann,ben,cleo".
    #[arg(long, value_name = "K of KEYS", value_parser = parse_shared, requires = "name")]
    shared: Option<MultisigSpec>,
    /// Distinguishes users that have the same keys; 0 for the first.
    #[arg(long, default_value_t = 0)]
    number: u64,
    /// Also open the user's first wallet, in the same transaction.
    #[arg(long)]
    with_wallet: bool,
    /// The name that the sponsor attests, and that anyone sees who knows one of the user's wallets.
    /// The ledger holds only a salted hash of it.
    #[arg(long, value_name = "NAME")]
    payee_name: Option<String>,
    /// The user who signs the registration. Default: the new user; with --payee-name or
    /// --external-id an operator, among whose external ids it must then be unique.
    #[arg(long, value_name = "USER")]
    sponsor: Option<String>,
    /// The sponsor's key, if it is not found automatically.
    #[arg(long, value_name = "KEY", requires = "sponsor")]
    sponsor_key: Vec<String>,
    #[command(flatten)]
    label: LabelArgs,
}

/// Options that specify a user's new keys.
#[derive(Debug, Args)]
pub struct KeysArgs {
    /// The new key: a key name, a public key, or a file containing one.
    #[arg(long, value_name = "KEY", conflicts_with = "shared", required_unless_present = "shared")]
    new_key: Option<String>,
    /// Several keys with a signature threshold, such as "2 of ann,ben,cleo".
    #[arg(long, value_name = "K of KEYS", value_parser = parse_shared)]
    shared: Option<MultisigSpec>,
}

/// Options of `kanjo user rotate-keys`.
#[derive(Debug, Args)]
pub struct RotateArgs {
    /// User id or local name.
    user: String,
    #[command(flatten)]
    keys: KeysArgs,
    /// The old keys were stolen: also end the schedules, allowances, table grants, agreements and
    /// approvals that they gave, and dispute their holds.
    #[arg(long)]
    compromised: bool,
    /// Replace the keys only if the user is still at this version, as 'kanjo user show' printed it.
    /// Default: the current one, so that a draft cannot undo a later change.
    #[arg(long, value_name = "N")]
    if_version: Option<u64>,
    #[command(flatten)]
    sign: SignArgs,
}

/// A multi-signature rule, written `K of a,b,c`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MultisigSpec {
    threshold: u8,
    keys: Vec<String>,
}

fn parse_shared(text: &str) -> Result<MultisigSpec, ArgError> {
    let (threshold, keys) = text.split_once(" of ").ok_or(ArgError::Multisig)?;
    let threshold = threshold.trim().parse().map_err(|_| ArgError::Multisig)?;
    let keys: Vec<String> = keys.split(',').map(|key| key.trim().to_owned()).collect();
    if keys.iter().any(String::is_empty) {
        Err(ArgError::Multisig)
    } else {
        Ok(MultisigSpec { threshold, keys })
    }
}

/// Resolves the key options to public keys and a threshold.
pub fn access(ctx: &Context, keys: &KeysArgs) -> CliResult<Access> {
    access_of_keys(ctx, keys.new_key.as_deref(), keys.shared.as_ref())
}

fn access_of_keys(
    ctx: &Context,
    key: Option<&str>,
    shared: Option<&MultisigSpec>,
) -> CliResult<Access> {
    let one = key.map(|key| MultisigSpec { threshold: 1, keys: vec![key.to_owned()] });
    let rule = shared
        .cloned()
        .or(one)
        .ok_or_else(|| CliError::usage("pass --key KEY or --shared \"2 of ann,ben,cleo\""))?;
    let keys = rule.keys.iter().map(|key| ctx.public_key(key)).collect::<CliResult<Vec<_>>>()?;
    Access::new(rule.threshold, keys).map_err(|error| CliError::new("invalid_keys", error))
}

/// Runs `kanjo user`.
pub fn user(ctx: &Context, command: UserCommand) -> CliResult {
    match command {
        UserCommand::Create(args) => create(ctx, &args),
        UserCommand::List { sponsor, filter } => list::users(ctx, sponsor.as_ref(), &filter),
        UserCommand::Show { user } => show(ctx, &user),
        UserCommand::Label { user, label } => {
            let session = ctx.session()?;
            let id = session.book.user(&user)?;
            relabel(ctx, &session, LabelTarget::User(id), id, &label)
        }
        UserCommand::RotateKeys(args) => rotate(ctx, &args),
        UserCommand::Revoke { user, sign } => {
            let session = ctx.session()?;
            let user = session.book.user(&user)?;
            let operations = vec![Operation::RevokeAuthority { user }];
            let sent = send_cosigned(ctx, &session, &[user], operations, &sign)?;
            ctx.output(&json!({ "user": user, "revoked": true, "sent": sent }), || {
                if matches!(sent, SendOutcome::Recorded { .. }) {
                    print_revocation(&session, user);
                }
                say!("  {}", dim(&sent.summary()));
            })
        }
        UserCommand::Quota(args) => quota::quota(ctx, &args),
        UserCommand::Suspend(args) => quota::set_suspended(ctx, &args, true),
        UserCommand::Resume(args) => quota::set_suspended(ctx, &args, false),
        UserCommand::Name { name, id } => {
            check_name(&name)?;
            let session = ctx.session()?;
            session.client.user(id)?;
            ctx.home.update_book(session.status.chain, |book| book.add_account(&name, id, None))?;
            ctx.output(&json!({ "name": name, "id": id }), || say!("{name} now refers to {id}."))
        }
    }
}

fn create(ctx: &Context, args: &CreateArgs) -> CliResult {
    let access = access_of_keys(ctx, args.key.as_deref(), args.shared.as_ref())?;
    let mut session = ctx.session()?;
    let id = UserId::derive(session.status.chain, &access, args.number);
    let name = local_name(ctx, args)?;
    check_name_unused(&session, &name, id)?;
    let mut operations =
        vec![Operation::CreateUser { access: access.clone(), number: args.number }];
    let wallet = WalletId::derive(session.status.chain, id, 0);
    if args.with_wallet {
        operations.push(Operation::CreateWallet { owner: id, number: 0 });
    }
    operations.extend(args.label.operation(LabelTarget::User(id))?);
    let sign = SignArgs { keys: args.sponsor_key.clone(), ..SignArgs::default() };
    let opening = args.payee_name.as_deref().map(payee_name::opening).transpose()?;
    operations.extend(opening.as_ref().map(|it| it.operation(id)));
    let is_sponsored = args.sponsor.is_some() || args.label.has_external_id() || opening.is_some();
    let (author, author_access) = if is_sponsored {
        let operators = quota::operators(&session)?;
        let sponsor = pick_signer(ctx, &session, &operators, args.sponsor.as_ref(), &sign)?;
        (sponsor, access_of(&session.client, sponsor)?)
    } else {
        (id, access)
    };
    let authored = AuthoredOperations { author, access: author_access, operations };
    if opening.is_some() {
        payee_name::check_sponsor(&session, id, author)?;
    }
    let openings = Vec::from_iter(opening.map(|it| (id, it)));
    let sent = AttributeStore::new(ctx.home.directory(), session.status.chain)
        .commit(&openings, || send(ctx, &session, authored, &sign))
        .map_err(|fail| explain_closed_registration(fail, args))?;
    let wallet = args.with_wallet.then_some(wallet);
    session.book =
        ctx.home.update_book(session.status.chain, |it| it.add_account(&name, id, wallet))?;
    for (user, opening) in &openings {
        payee_name::publish(&session.client, *user, opening)?;
    }
    let json = json!({
        "user": id, "name": name, "wallet": wallet, "payee_name": args.payee_name, "sent": sent,
    });
    ctx.output(&json, || {
        say!("User {} registered.", bold(&name));
        say!("  user    {id}");
        if let Some(wallet) = wallet {
            say!("  wallet  {wallet}");
        }
        if let Some(name) = &args.payee_name {
            say!("  name    \"{name}\", attested by {}", session.user_label(author));
        }
        say!("  {}", dim(&sent.summary()));
        if wallet.is_none() {
            ctx.suggest(&format!("wallet create {name} --user {name}"));
        }
    })
}

fn local_name(ctx: &Context, args: &CreateArgs) -> CliResult<String> {
    let name = match (&args.name, &args.key) {
        (Some(name), _) => name.clone(),
        (None, Some(key)) if ctx.home.keys().path(key).is_ok_and(|path| path.exists()) => {
            key.clone()
        }
        _ => return Err(CliError::usage("give the user a name: kanjo user create NAME --key KEY")),
    };
    check_name(&name)?;
    Ok(name)
}

fn check_name_unused(session: &Session, name: &str, id: UserId) -> CliResult {
    match session.book.users.get(name) {
        Some(other) if *other != id => Err(CliError::new(
            "name_taken",
            format!("'{name}' is the local name of another user, {other}"),
        )
        .hint("choose another name")),
        _ => Ok(()),
    }
}

/// Rewrites the `unknown_author` refusal that self-registration gets on a ledger where only
/// operators may register users.
fn explain_closed_registration(fail: CliError, args: &CreateArgs) -> CliError {
    if fail.code == "unknown_author" && args.sponsor.is_none() {
        return CliError::new("not_permitted", "only operators can register users on this ledger")
            .hint("have an operator sponsor the user: add --sponsor OPERATOR");
    }
    fail
}

fn show(ctx: &Context, user: &str) -> CliResult {
    let session = ctx.session()?;
    let id = crate::lookup::user(&session, user)?;
    let revocation = crate::listing::revocation(&session, id)?;
    let view = session.client.user(id)?;
    ctx.output(&view, || {
        say!("User {}", bold(&session.user_label(id)));
        say!("  id        {id}");
        if let Record::User(record) = &view.current.record {
            let (threshold, keys) = (record.access.threshold(), record.access.keys());
            for (position, key) in keys.iter().enumerate() {
                let title = if position == 0 { "keys" } else { "" };
                say!("  {title:<8}  {key}");
            }
            if keys.len() > 1 {
                say!("            {threshold} of {} must sign", keys.len());
            }
            say!("  sponsor   {}", session.user_label(record.sponsor));
            say!("  version   {}", record.version);
        }
        say!("  since     block {}, {}", view.current.height, utc(view.current.time_ms));
        if let Some(it) = &view.label {
            say!(
                "  label     {}",
                label_text(it.external_id.as_ref(), it.category.as_ref(), &it.metadata)
            );
        }
        if let Some(revocation) = &revocation {
            say!("  revoked   all standing authority given before {}", utc(revocation.time_ms));
        }
        if let Some(suspension) = &view.suspension {
            let (since, by) = (utc(suspension.since_ms), session.user_label(suspension.operator));
            let reason = suspension.reason.as_ref().map(|it| format!(" ({})", reason_text(it)));
            say!("  {} since {since}, by {by}{}", bold("suspended"), reason.unwrap_or_default());
        }
        for (position, wallet) in view.wallets.iter().enumerate() {
            let title = if position == 0 { "wallets" } else { "" };
            let name = session.book.wallet_name(*wallet).unwrap_or_default();
            say!("  {title:<8}  {wallet}  {}", dim(name));
        }
        if view.wallets.is_empty() {
            say!("  wallets   none");
        }
    })
}

fn rotate(ctx: &Context, args: &RotateArgs) -> CliResult {
    let new_access = access(ctx, &args.keys)?;
    let session = ctx.session()?;
    let id = session.book.user(&args.user)?;
    let access = access_of(&session.client, id)?;
    let version = args.if_version.unwrap_or(session.client.user(id)?.current.record.version());
    if access == new_access {
        return Err(CliError::new("same_keys", "the user already has these keys"));
    }
    let unchanged = Operation::Require { condition: Condition::UserIs { user: id, version } };
    let mut operations = vec![unchanged, Operation::RotateKeys { user: id, access: new_access }];
    operations.extend(args.compromised.then_some(Operation::RevokeAuthority { user: id }));
    let sent =
        send(ctx, &session, AuthoredOperations { author: id, access, operations }, &args.sign)?;
    ctx.output(&json!({ "user": id, "revoked": args.compromised, "sent": sent }), || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            say!("Keys of {} replaced.", bold(&session.user_label(id)));
            if args.compromised {
                print_revocation(&session, id);
            }
        }
        say!("  {}", dim(&sent.summary()));
    })
}

fn print_revocation(session: &Session, user: UserId) {
    let name = session.user_label(user);
    say!("Standing authority of {} revoked.", bold(&name));
    say!("  ended     schedules, allowances, table grants, agreements and approvals");
    say!("  stay      guardians with a delay, and their recoveries; veto what is not yours");
    say!(
        "  disputed  open holds; to release one: kanjo hold release HOLD --as {name} --as OPERATOR"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multisig_rules_are_parsed() {
        let shared = parse_shared("2 of ann, ben,cleo").expect("fine");
        assert_eq!(shared.threshold, 2);
        assert_eq!(shared.keys, ["ann", "ben", "cleo"]);
        for bad in ["", "2", "two of a,b", "2 of", "2 of a,,b", "300 of a,b"] {
            assert!(parse_shared(bad).is_err(), "{bad}");
        }
    }
}
