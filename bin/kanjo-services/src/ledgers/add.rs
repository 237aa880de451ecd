//! `kanjo ledgers add`. Every step first looks whether it is done, so a repeat goes on.

use super::{Peer, RELAYER};
use crate::relay::{account, start_error};
use crate::wallets_manager;
use clap::Args;
use kanjo_api::events::EventId;
use kanjo_auth::ApiKey;
use kanjo_cli_commands::accounts::quota::operators;
use kanjo_cli_kit::connect::Connection;
use kanjo_cli_kit::context::{Context, PeerArgs, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::{SETTINGS_BYTES_MAX, read_genesis, read_text};
use kanjo_cli_kit::governors::{current_membership, governors_or_operators};
use kanjo_cli_kit::output::text::bold;
use kanjo_cli_kit::parse::parse_amount;
use kanjo_cli_kit::roles::holders;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{ApprovalRule, SignArgs, pick_signers, send_cosigned};
use kanjo_client::Optional as _;
use kanjo_client::keys::{KeyError, KeyFile, Protection};
use kanjo_relay::link::{Member, Share, Step, next_step};
use kanjo_relay::{Config, Relayer};
use kanjo_types::money::Role;
use kanjo_types::signature::KeyKind;
use kanjo_types::zone::client::{ClientTrust, is_zone_name};
use kanjo_types::{Access, Genesis, Operation, UserId, protocol};
use kanjo_wallets::directory::Directory;
use kanjo_wallets::ledgers::LedgerEntry;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The name that the others have for the home ledger.
const HOME: &str = "home";
/// The longest wait for the tokens' rules to reach the new ledger.
const RULES_TIMEOUT: Duration = Duration::from_secs(60);

/// Options of `kanjo ledgers add`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo ledgers add west --peer https://10.0.1.1:8480 --genesis west/genesis.json --token USD \\\n    \
    --peer-api-key-file west-admin.key --manager-api-key-file west-manager.key\n\n\
    --node is the tokens' home. The tokens' issuers sign there, and the governors and an operator\n\
    on each ledger. A repeat does only what is missing. Then run 'kanjo ledgers relay'.")]
pub struct AddArgs {
    /// A name for the ledger: 1 to 32 of a-z, 0-9 and '-', starting with a letter.
    name: String,
    /// Its genesis file, from a source that you trust.
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// A token to share; can be repeated. Those that are shared already need no mention.
    #[arg(long = "token", value_name = "SYMBOL")]
    tokens: Vec<String>,
    /// For each new channel: the largest payment, and the most by which payments from a ledger may
    /// exceed those to it in one day (UTC). It bounds what a dishonest ledger can make up.
    #[arg(long, value_name = "AMOUNT", default_value = "100000000")]
    daily_limit: String,
    /// The directory of a Wallets Manager that is to serve it; can be repeated. Default: those that
    /// were set up from this home directory.
    #[arg(long = "manager", value_name = "DIR")]
    managers: Vec<PathBuf>,
    /// File containing their API key for the new ledger, with the scopes submit and read-all.
    #[arg(long, value_name = "FILE")]
    manager_api_key_file: Option<PathBuf>,
    /// Write the first transaction whose keys are not all here to FILE, for 'kanjo tx sign'.
    #[arg(long, value_name = "FILE")]
    draft: Option<PathBuf>,
    #[command(flatten)]
    peer: PeerArgs,
}

/// A run of the command.
struct Addition<'a> {
    ctx: &'a Context,
    args: &'a AddArgs,
    home: Session,
    new: Session,
    connection: Connection,
}

/// Refuses a ledger that cannot have channels.
fn require_protocol(session: &Session) -> CliResult {
    if session.client.cluster()?.protocol >= protocol::SECOND {
        return Ok(());
    }
    let message =
        format!("'{}' runs protocol 1, and sharing a token needs 2", session.status.ledger);
    Err(CliError::new("protocol_inactive", message)
        .hint("'kanjo status' there has the steps to activate it"))
}

fn member(name: &str, session: &Session, genesis: &Genesis) -> CliResult<Member> {
    let (membership, _) =
        current_membership(session, genesis, &kanjo_cli_kit::proven::policy()?, None)?;
    let (trust, chain) = (ClientTrust::new(&membership, membership.height), session.status.chain);
    Ok(Member { name: name.to_owned(), chain, trust, client: session.client.clone() })
}

/// Gives a ledger a local name, unless another has that.
fn name_connection(ctx: &Context, name: &str, connection: Connection) -> CliResult {
    if ctx.home.connections()?.get(name).is_some_and(|it| it.chain != connection.chain) {
        let message = format!("in this home directory, {name} names another ledger or a service");
        return Err(
            CliError::new("name_taken", message).hint("choose another name, or another --home")
        );
    }
    ctx.home.save_connection(name, connection)
}

impl<'a> Addition<'a> {
    fn open(ctx: &'a Context, args: &'a AddArgs, genesis: &Genesis) -> CliResult<Self> {
        if !is_zone_name(&args.name) || args.name == HOME {
            let rule = "use 1 to 32 of a-z, 0-9 and '-', start with a letter, and avoid 'home'";
            return Err(CliError::usage(format!("invalid name '{}': {rule}", args.name)));
        }
        let (chain, connection) = (Some(genesis.chain_id()), args.peer.connection(&ctx.home)?);
        let connection = Connection { chain, files: connection.files.absolute()?, ..connection };
        let (home, new) = (ctx.session()?, ctx.session_of(connection.client()?, chain)?);
        if home.status.chain == new.status.chain {
            return Err(CliError::usage("--peer is the ledger at --node itself")
                .hint("start another one: kanjo init --help"));
        }
        let known = home
            .client
            .zones()?
            .into_iter()
            .find(|it| Some(it.peer) == chain || it.name == args.name);
        if let Some(zone) = known.filter(|it| Some(it.peer) != chain || it.name != args.name) {
            let message = format!(
                "'{}' has registered the ledger {} as {}",
                home.status.ledger, zone.peer, zone.name
            );
            return Err(CliError::new("name_taken", message)
                .hint("a ledger keeps its first name, and no two share one"));
        }
        require_protocol(&home).and_then(|()| require_protocol(&new))?;
        Ok(Self { ctx, args, home, new, connection })
    }

    /// Returns the tokens that are named or shared already.
    fn shares(&self) -> CliResult<Vec<Share>> {
        let channels = self.home.client.channels(None)?.channels;
        if let Some(foreign) = channels.iter().find(|it| it.home != self.home.status.chain) {
            let message =
                format!("'{}' is not the home of {}", self.home.status.ledger, foreign.symbol);
            return Err(CliError::new("not_home_ledger", message).hint("pass the home as --node"));
        }
        let shared = channels.into_iter().map(|it| it.symbol);
        let mut shares = Vec::<Share>::new();
        for text in self.args.tokens.iter().cloned().chain(shared) {
            let token = self.home.proven.token(self.home.token(&text)?.id)?;
            let daily_limit = parse_amount(&self.args.daily_limit, token.decimals)?;
            let (symbol, name, decimals) = (token.symbol, token.name, token.decimals);
            shares.retain(|it| it.token != token.id);
            shares.push(Share { token: token.id, symbol, name, decimals, daily_limit });
        }
        if shares.is_empty() {
            return Err(CliError::usage("no token is shared yet; name one with --token"));
        }
        // This must fail before the home opens a channel, which is for good.
        let joined = self.new.client.channels(None)?.channels;
        for Share { symbol, .. } in
            shares.iter().filter(|it| joined.iter().all(|own| own.symbol != it.symbol))
        {
            if self.new.client.token_by_symbol(symbol)?.is_some() {
                let message =
                    format!("'{}' has a token {symbol} of its own", self.new.status.ledger);
                return Err(
                    CliError::new("symbol_taken", message).hint("add a ledger that has none")
                );
            }
        }
        Ok(shares)
    }

    /// Has the holders of `rule` sign, or writes a draft if their keys are not here.
    fn send(&self, session: &Session, rule: ApprovalRule, operations: Vec<Operation>) -> CliResult {
        let (ctx, local) = (self.ctx, SignArgs::default());
        let same = ApprovalRule { users: rule.users.clone(), threshold: rule.threshold };
        let in_ledger = |it: CliError| CliError {
            message: format!("on '{}', {}", session.status.ledger, it.message),
            ..it
        };
        match (pick_signers(ctx, session, same, &[], &local), &self.args.draft) {
            (Err(error), Some(file)) if error.code == "no_key" => {
                let sign = SignArgs { draft: Some(file.clone()), ..local };
                let sent = send_cosigned(
                    ctx,
                    session,
                    &pick_signers(ctx, session, rule, &[], &sign)?,
                    operations,
                    &sign,
                )?;
                let next = format!(
                    "submit it with --node {}, and repeat this command with another --draft FILE",
                    session.client.url()
                );
                Err(in_ledger(CliError::new("signatures_needed", sent.summary()).hint(next)))
            }
            (Err(error), None) if error.code == "no_key" => Err(in_ledger(
                error.hint("repeat this command with --draft FILE, and have the others sign that"),
            )),
            (signers, _) => {
                let sent =
                    signers.and_then(|it| send_cosigned(ctx, session, &it, operations, &local));
                // Whatever fails later, the command is safe to repeat.
                ctx.progress.end(None);
                sent.map(drop).map_err(in_ledger)
            }
        }
    }

    /// Registers all ledgers with each other and opens their channels. Returns their names.
    fn link(&self, shares: &[Share], genesis: &Genesis) -> CliResult<Vec<String>> {
        let mut sessions = vec![(HOME.to_owned(), self.ctx.session()?)];
        for peer in Peer::all(&self.home.client.channels(None)?.channels) {
            if peer.chain != self.new.status.chain {
                let session = self.ctx.session_of(peer.client(self.ctx)?, Some(peer.chain))?;
                sessions.push((peer.name, session));
            }
        }
        let members = sessions.iter().map(|(name, it)| member(name, it, it.proven.genesis()?));
        let new = member(&self.args.name, &self.new, genesis);
        let members = members.chain([new]).collect::<CliResult<Vec<_>>>()?;
        while let Some(Step { ledger, issuers_of, operation }) = next_step(&members, shares)? {
            let session = sessions.get(ledger).map_or(&self.new, |(_, session)| session);
            let rule = match issuers_of {
                Some(token) => holders(&session.client.token(token)?, Role::Issuer),
                None => governors_or_operators(session)?,
            };
            self.send(session, rule, vec![operation])?;
        }
        Ok(members.into_iter().map(|it| it.name).collect())
    }

    /// Registers the user that relays, unless the ledger has one. It needs no money and no role.
    fn register_relayer(&self, session: &Session) -> CliResult {
        if session.book.users.contains_key(RELAYER) {
            return Ok(());
        }
        let (keys, chain) = (self.ctx.home.keys(), session.status.chain);
        let key = match keys.load(RELAYER) {
            Err(KeyError::Unknown { .. }) => {
                let key = KeyFile::generate(RELAYER, KeyKind::Ed25519, Protection::Plain)?;
                keys.save(&key).map(|_| key)?
            }
            found => found?,
        };
        let access = Access::Single(key.public());
        let user = UserId::derive(chain, &access, 0);
        if session.client.user(user).optional()?.is_none() {
            let operators = ApprovalRule::any_of(operators(session)?);
            self.send(session, operators, vec![Operation::CreateUser { access, number: 0 }])?;
        }
        self.ctx.home.update_book(chain, |book| book.add_account(RELAYER, user, None)).map(drop)
    }

    /// Returns each manager's directory with its user, and its entry for the new ledger.
    fn managers(&self, genesis: &Genesis) -> CliResult<Vec<(Directory, UserId, LedgerEntry)>> {
        let (args, status) = (self.args, &self.new.status);
        let known = self.home.managers.values().filter(|_| args.managers.is_empty());
        let mut managers = Vec::new();
        for directory in args.managers.iter().chain(known).map(Directory::new) {
            let (settings, chain) = (directory.settings()?, self.home.status.chain);
            if directory.genesis()?.chain_id() != chain {
                let message = format!("{} belongs to another ledger", directory.path().display());
                return Err(CliError::new("wrong_chain", message));
            }
            let earlier = settings.ledgers.iter().find(|it| it.name == args.name);
            let api_key = args.manager_api_key_file.as_deref().map(ApiKey::read).transpose()?;
            let now = EventId::end_of_block(status.height).in_timeline(status.timeline);
            let entry = LedgerEntry {
                name: args.name.clone(),
                url: self.connection.url.clone(),
                api_key: api_key.or_else(|| earlier?.api_key.clone()),
                ca: self
                    .connection
                    .auth()?
                    .ca
                    .map(|it| read_text(&it, SETTINGS_BYTES_MAX))
                    .transpose()?,
                genesis: genesis.clone(),
                since: earlier.map_or(now, |it| it.since),
            };
            let client = entry.client(&directory).map_err(wallets_manager::start_error)?;
            client.channels(None).map_err(|error| {
                let message = format!("the manager cannot read '{}': {error}", status.ledger);
                CliError::new("forbidden", message).hint(
                    "create its key there: kanjo api-key create manager --data DIR --scope \
                     submit,read-all --out FILE; pass that with --manager-api-key-file",
                )
            })?;
            managers.push((directory, settings.user(chain), entry));
        }
        Ok(managers)
    }

    /// Relays until the new ledger has `users`, and gives them the names that they have at home.
    fn await_users(&self, users: &BTreeSet<UserId>) -> CliResult {
        let (ctx, new) = (self.ctx, &self.new);
        let again = ctx.session_of(new.client.clone(), None)?;
        let accounts = [
            account(ctx, ctx.session()?, RELAYER, None, RELAYER)?,
            account(ctx, again, RELAYER, None, RELAYER)?,
        ];
        let relayer = Relayer::start(Config::new(accounts)).map_err(start_error)?;
        let deadline = Instant::now() + RULES_TIMEOUT;
        for user in users {
            while new.client.user(*user).optional()?.is_none() {
                if Instant::now() > deadline {
                    let cause = relayer
                        .status()
                        .problems
                        .first()
                        .map(ToString::to_string)
                        .unwrap_or_default();
                    return Err(CliError::new(
                        "timeout",
                        format!("the tokens' rules have not arrived. {cause}"),
                    ));
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        }
        let named = self.home.book.users.iter().filter(|(_, id)| users.contains(id));
        let update = ctx.home.update_book(new.status.chain, |book| {
            // The new ledger's own operator may have the same name.
            named.for_each(|(name, id)| _ = book.users.entry(name.clone()).or_insert(*id));
        });
        update.map(drop)
    }
}

/// Runs `kanjo ledgers add`.
pub(super) fn add(ctx: &Context, args: &AddArgs) -> CliResult {
    let genesis = read_genesis(&args.genesis)?;
    let addition = Addition::open(ctx, args, &genesis)?;
    let (shares, managers) = (addition.shares()?, addition.managers(&genesis)?);
    let Addition { home, new, connection, .. } = &addition;
    name_connection(ctx, &args.name, connection.clone())?;
    // The name is only a convenience, and may be that of another system's home.
    let (url, files) = (ctx.node_url().to_owned(), ctx.credential_files().absolute()?);
    name_connection(ctx, HOME, Connection { chain: Some(home.status.chain), url, files }).ok();
    ctx.home.update_book(new.status.chain, |book| book.add_genesis(&genesis))?;
    addition.register_relayer(home).and_then(|()| addition.register_relayer(new))?;
    let names = addition.link(&shares, &genesis)?;

    let mut users = BTreeSet::new();
    for Share { token, .. } in &shares {
        let view = home.client.token(*token)?;
        users.extend(view.authorities.into_iter().flat_map(|it| it.holders).chain([view.issuer]));
    }
    for (user, Share { token, .. }) in managers.iter().map(|it| it.1).zip(shares.iter().cycle()) {
        if !users.contains(&user) && new.client.user(user).optional()?.is_none() {
            addition.send(
                home,
                governors_or_operators(home)?,
                vec![Operation::ShareUser { token: *token, user }],
            )?;
        }
        users.insert(user);
    }
    addition.await_users(&users)?;
    for (directory, user, entry) in &managers {
        if directory.settings()?.ledgers.iter().all(|it| it.name != entry.name) {
            addition.send(
                new,
                ApprovalRule::any_of(operators(new)?),
                kanjo_wallets::setup::quotas(*user),
            )?;
        }
        directory.update(|settings| settings.set_ledger(entry.clone()))?;
    }

    let symbols = Vec::from_iter(shares.iter().map(|it| &*it.symbol));
    let served = Vec::from_iter(managers.iter().map(|it| it.0.path()));
    let json = json!({ "name": args.name, "chain": new.status.chain, "ledgers": names, "tokens": symbols, "managers": served });
    ctx.output(&json, || {
        say!("Added '{}' as {}.", new.status.ledger, bold(&args.name));
        say!("  ledgers   {}", names.join(", "));
        say!("  tokens    {}", symbols.join(", "));
        served.iter().for_each(|it| say!("  manager   {}", it.display()));
        say!("Payments cross while this runs: {} ledgers relay", ctx.program());
    })
}
