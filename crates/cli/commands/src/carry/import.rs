//! `kanjo import DIR`: has a new ledger carry an export.
//!
//! The only state is on the ledger, whose row of `origins` counts the steps. A repeat reads the ids
//! of those from its versions, and goes on with the next.

use super::export::{PROGRESS_INTERVAL, print_counts};
use super::files::{self, Manifest, check_digest, read_lines};
use super::ids::{Change, Ids};
use super::left_behind::{Kind, Thing};
use super::steps::{MadeSteps, Request};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::keyring::Keyring;
use kanjo_cli_kit::output::text::{bold, green, grouped, note};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::submit;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_types::carry::{CarriedBalance, CarryStep, OriginRecord};
use kanjo_types::invariant::narrow;
use kanjo_types::money::Scope;
use kanjo_types::transaction::TRANSACTION_BYTES_MAX;
use kanjo_types::{
    Access, Address, Amount, ChainId, Genesis, Operation, Record, UserId, WalletId, codec,
};
use serde_json::json;
use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Instant;

/// The room for the signatures of a step, in bytes.
const SIGNATURES_BYTES: usize = 4_096;

/// An export, and the ledger that takes it.
struct Import<'a> {
    dir: &'a Path,
    manifest: Manifest,
    client: Client,
    chain: ChainId,
    operator: UserId,
    keyring: Keyring,
    /// The number of steps that the ledger has.
    made: u64,
}

/// The wallets of Ethereum keys, which cannot pay on a ledger without contracts.
#[derive(Default)]
struct EthereumWallets(HashSet<WalletId>);

impl EthereumWallets {
    /// Notes those that a step creates, and checks that it leaves them no money.
    fn check(&mut self, chain: ChainId, step: &CarryStep) -> CliResult {
        let wallet = |row: &Record| {
            let Record::User(user) = row else { return None };
            let address = Address::of_keyless(&user.access)?;
            (address.user(chain) == user.id).then(|| address.wallet(chain))
        };
        let is_stuck =
            |it: &CarriedBalance| it.balance > Amount::ZERO && self.0.contains(&it.wallet);
        match step {
            CarryStep::Balances(all) if all.iter().any(is_stuck) => {
                let message = "Ethereum keys hold money, which they could not move on this ledger";
                let hint = "create the new ledger with --contracts, or empty their wallets first";
                return Err(CliError::new("no_contracts", message).hint(hint));
            }
            CarryStep::Transaction(it) => self.0.extend(it.rows.iter().filter_map(wallet)),
            _ => {}
        }
        Ok(())
    }
}

fn operation(number: u64, step: CarryStep) -> Operation {
    Operation::Carry { number, step: Box::new(step) }
}

/// Returns the ledger's origin, if it has one, and checks that it is this export.
fn progress(session: &Session, manifest: &Manifest) -> CliResult<Option<OriginRecord>> {
    let new = "create a new ledger with 'kanjo init DIR --empty', and name its node with --node";
    let name = &session.status.ledger;
    match session.client.origin()? {
        Some(it) if it.origin != manifest.origin => {
            let message = format!("the ledger {name} has taken another export, or a part of it");
            Err(CliError::new("import_changed", message).hint(new))
        }
        None if session.status.rows.tokens > 0 => {
            let message = format!("the ledger {name} has tokens, so it cannot take over another");
            Err(CliError::new("ledger_not_empty", message).hint(new))
        }
        found => Ok(found),
    }
}

/// Returns the operators and governors of a ledger, with their names and keys.
fn officers(genesis: &Genesis) -> BTreeMap<UserId, (&str, &Access)> {
    let names = [&genesis.rules.operators, &genesis.cluster.governors];
    let users = genesis.users.iter().filter(|user| names.iter().any(|it| it.contains(&user.name)));
    let chain = genesis.chain_id();
    users.map(|it| (UserId::derive(chain, &it.access, 0), (it.name.as_str(), &it.access))).collect()
}

/// Returns the first operator whose keys are here.
fn signing_operator(
    session: &Session,
    genesis: &Genesis,
    keyring: &mut Keyring,
) -> CliResult<UserId> {
    for user in genesis.rules.operators.iter().filter_map(|name| genesis.user_id(name)) {
        if keyring.add_registered(session, user)? {
            return Ok(user);
        }
    }
    let names = genesis.rules.operators.join(", ");
    let message =
        format!("an operator of the new ledger must sign ({names}), and no key here is one's");
    Err(CliError::new("no_key", message)
        .hint("name the key that 'kanjo init' was given with --key"))
}

impl Import<'_> {
    /// Calls `visit` with the number of each line, which is also that of its step.
    fn each_step(
        &self,
        ids: &mut Ids,
        mut visit: impl FnMut(&mut Ids, u64, CarryStep, Vec<Change>) -> CliResult,
    ) -> CliResult {
        let path = self.dir.join(files::LEDGER);
        read_lines(&path, self.manifest.origin.export, |line, value| {
            let step = ids.step(value);
            let (step, changes) =
                step.map_err(|it| CliError::file(&path, format!("line {line}: {it}")))?;
            visit(ids, line, step, changes)
        })
    }

    /// Checks every step as far as that needs no ledger, and returns their number.
    fn check(&self, ids: &mut Ids, genesis: &Genesis, now_ms: u64) -> CliResult<u64> {
        check_digest(&self.dir.join(files::LEDGER), self.manifest.origin.export)?;
        let mut ethereum = EthereumWallets::default();
        let (officers, mut count) = (officers(genesis), 0);
        self.each_step(ids, |_, line, step, _| {
            count = line;
            if genesis.rules.contracts.is_none() {
                ethereum.check(self.chain, &step)?;
            }
            if let CarryStep::Transaction(it) = &step {
                it.rows.iter().try_for_each(|row| check_not_officer(row, &officers))?;
                if it.time_ms > now_ms {
                    let message = format!("line {line} is dated after the new ledger's time");
                    return Err(CliError::new("clock", message).hint("correct its node's clock"));
                }
            }
            let builder = TransactionBuilder::new(self.chain, self.operator);
            let body = builder.operation(operation(line, step)).body_with_salt(0);
            let fits = codec::length(&body) + SIGNATURES_BYTES <= TRANSACTION_BYTES_MAX;
            let problem = match body.validate() {
                Ok(()) if fits => return Ok(()),
                Ok(()) => "it is larger than a transaction can be".to_owned(),
                Err(error) => error.to_string(),
            };
            Err(CliError::new(
                "invalid_carry",
                format!("line {line} cannot be imported: {problem}"),
            ))
        })?;
        ids.rewind();
        Ok(count)
    }

    fn send_one(&self, number: u64, step: CarryStep) -> CliResult {
        let signed = self.keyring.sign(self.operator, vec![operation(number, step)])?;
        submit(&self.client, &signed).map(drop)
    }

    /// Signs the steps that the ledger lacks, and lists the ids that change.
    fn sign_all(
        &self,
        ids: &mut Ids,
        count: u64,
        list: &mut impl FnMut(String) -> CliResult,
        requests: &SyncSender<Request>,
    ) -> CliResult {
        let mut made = MadeSteps::new(&self.client, self.made);
        let (mut request, mut reported_at, mut last) =
            (Request::default(), Instant::now(), (None, 0));
        // The sender has stopped, and reports why.
        let stopped = |_| CliError::new("interrupted", "interrupted");
        self.each_step(ids, |ids, line, step, changes| {
            let (original, postings) = match &step {
                CarryStep::Transaction(it) => (it.original, it.postings.len()),
                _ => (None, 0),
            };
            let id = match made.next()? {
                Some(id) => id,
                None => {
                    let signed = self.keyring.sign(self.operator, vec![operation(line, step)])?;
                    request.push(line, &signed);
                    signed.body.id()
                }
            };
            for change in changes {
                list(match change {
                    Change::User(old, new) => format!("user,{old},{new}"),
                    Change::Wallet(old, new) => format!("wallet,{old},{new}"),
                })?;
            }
            let first = if last.0 == original { last.1 } else { 0 };
            last = (original, first + narrow::<u32, _>(postings, "postings have 32-bit numbers"));
            if let Some(old) = original.filter(|_| postings > 0) {
                ids.carried(old, first, id);
                match first {
                    0 => list(format!("transaction,{old},{id}"))?,
                    _ => (first..last.1).try_for_each(|it| {
                        list(format!("payment,{old}-{it},{id}-{}", it - first))
                    })?,
                }
            }
            if reported_at.elapsed() >= PROGRESS_INTERVAL {
                reported_at = Instant::now();
                note(&format!("  line {} of {}", grouped(line), grouped(count)));
            }
            if request.is_full() {
                requests.send(std::mem::take(&mut request)).map_err(stopped)?;
            }
            Ok(())
        })?;
        requests.send(request).map_err(stopped)
    }

    /// Makes the steps of the lines, and writes the list of changed ids to `path`.
    fn send_all(&self, ids: &mut Ids, count: u64, path: &Path) -> CliResult {
        let failed = |error| CliError::file(path, error);
        let elsewhere = |error| failed(error).hint("write the list of ids elsewhere: --ids FILE");
        let mut file = BufWriter::new(File::create(path).map_err(elsewhere)?);
        let mut list = |line: String| writeln!(file, "{line}").map_err(failed);
        list("kind,old,new".to_owned())?;
        if self.made == 0 {
            self.send_one(0, CarryStep::Begin(self.manifest.origin))?;
        }
        let (requests, received) = sync_channel::<Request>(1);
        std::thread::scope(|scope| {
            let sender =
                scope.spawn(|| received.into_iter().try_for_each(|it| it.send(&self.client)));
            let signed = self.sign_all(ids, count, &mut list, &requests);
            drop(requests);
            sender.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(signed)
        })?;
        file.flush().and_then(|()| file.get_ref().sync_all()).map_err(failed)
    }
}

/// Returns the addresses of the contracts that an export has left behind.
fn contracts(dir: &Path, manifest: &Manifest) -> CliResult<Vec<Address>> {
    let mut found = Vec::new();
    read_lines(&dir.join(files::LEFT_BEHIND), manifest.left_behind, |_, it: Thing| {
        found.extend(it.id.parse::<Address>().ok().filter(|_| it.kind == Kind::Contract));
        Ok(())
    })?;
    Ok(found)
}

/// The ledger refuses these too, but only once it is half loaded.
fn check_not_officer(row: &Record, officers: &BTreeMap<UserId, (&str, &Access)>) -> CliResult {
    let (user, what) = match row {
        Record::User(it) if officers.get(&it.id).is_some_and(|(_, keys)| **keys != it.access) => {
            (it.id, "has replaced that key")
        }
        Record::Authority(it) if let Scope::User(user) = it.scope => (user, "has named guardians"),
        Record::Suspension(it) => (it.user, "has been suspended"),
        _ => return Ok(()),
    };
    let Some((name, _)) = officers.get(&user) else { return Ok(()) };
    let message =
        format!("the new ledger's {name} has the key of a user who {what} on the old one");
    Err(CliError::new("protected_user", message)
        .hint("create the new ledger with a new key for it: kanjo init --empty --operator KEY"))
}

/// Gives the users and wallets the local names that they have on the old ledger.
fn copy_names(ctx: &Context, old: ChainId, new: ChainId, ids: &Ids) -> CliResult {
    let names = ctx.home.book(old)?;
    let copied = ctx.home.update_book(new, |book| {
        for (name, user) in &names.users {
            book.users.entry(name.clone()).or_insert(ids.user(*user));
        }
        for (name, wallet) in &names.wallets {
            ids.wallet(*wallet)
                .into_iter()
                .for_each(|it| _ = book.wallets.entry(name.clone()).or_insert(it));
        }
    });
    copied.map(drop)
}

/// Runs `kanjo import DIR`. `list` is the file for the ids that change.
pub(crate) fn import(
    ctx: &Context,
    dir: &Path,
    keys: &[String],
    list: Option<PathBuf>,
    is_dry_run: bool,
) -> CliResult {
    let manifest = Manifest::read(dir)?;
    let session = ctx.session()?;
    let (client, chain) = (session.client.clone(), session.status.chain);
    let progress = progress(&session, &manifest)?;
    let was_finished = progress.as_ref().is_some_and(|it| it.is_finished);
    let made = progress.map_or(0, |it| it.links.version);
    let genesis = client.genesis()?;
    let mut keyring = Keyring::new(ctx, &session, keys)?;
    let operator = signing_operator(&session, &genesis, &mut keyring)?;
    if !is_dry_run {
        keyring.unlock(ctx)?;
    }
    let mut ids = Ids::new(manifest.origin.chain, chain, &contracts(dir, &manifest)?);
    let import = Import { dir, manifest, client, chain, operator, keyring, made };
    let count = import.check(&mut ids, &genesis, session.status.clock.time_ms)?;
    let Manifest { ledger, counts, origin, .. } = &import.manifest;
    if is_dry_run {
        return ctx.output(&json!({ "ok": true, "manifest": import.manifest }), || {
            say!(
                "{} {}",
                green("✓"),
                bold(&format!("Dry run: {ledger} can be imported. Nothing was written."))
            );
            print_counts(counts);
        });
    }
    let list = list.unwrap_or_else(|| dir.join("new-ids.csv"));
    let resume = |error: CliError| match error.hint {
        None => error.hint("remove the cause, and repeat the command to resume"),
        Some(_) => error,
    };
    import.send_all(&mut ids, count, &list).map_err(resume)?;
    copy_names(ctx, origin.chain, chain, &ids)?;
    if !was_finished {
        import.send_one(count + 1, CarryStep::Finish).map_err(resume)?;
    }
    let json = json!({
        "ok": true, "manifest": import.manifest, "ids": list,
        "steps": count + 2, "written_earlier": made,
    });
    ctx.output(&json, || {
        let verdict = match was_finished {
            false => format!("Imported {ledger}. Every balance equals that of the old ledger."),
            true => format!("{ledger} has been imported before. Nothing was written."),
        };
        say!("{} {}", green("✓"), bold(&verdict));
        print_counts(counts);
        say!("The new ids of wallets and payments are in {}.", list.display());
        if counts.left_behind > 0 {
            say!("What was left behind is in {}.", dir.join(files::LEFT_BEHIND).display());
        }
    })
}
