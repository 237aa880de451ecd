//! Sequences (section 9.17).
//!
//! A server reserves a block of values by advancing the sequence's counter row in a ledger
//! transaction of its own, and serves them from memory. The open transaction holds the counter
//! instead if it created or altered the sequence, or if its client signs. The counter of a
//! temporary sequence is only in memory.
//!
//! # Invariants
//! - A value is served only after its reservation is final, so neither a restart nor another server
//!   repeats it.
//! - The values of one server are consecutive while no other server reserves any.
//! - Whatever sets a counter changes its epoch, which voids all blocks.

use super::Store;
use crate::error::{Result, SqlError, code};
use crate::providers::{self, Scope};
use crate::query::StatementContext;
use crate::query::catalog::Relation;
use crate::session::transaction::{FIRST_TEMPORARY, TemporaryRelations, WriteSet, commit};
use kanjo_sql_types::{Environment as _, Timestamp};
use kanjo_types::relation::{Sequence, SequenceCounter};
use kanjo_types::row::RowChange;
use kanjo_types::{Hash, Operation, RelationId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum number of values in a block.
const BLOCK_VALUES_MAX: i64 = 1 << 20;
/// Blocks grow while they are used up within this time, and otherwise shrink. A restart skips about
/// as many values as were drawn in it.
const BLOCK_TIME: Duration = Duration::from_secs(1);
/// Maximum number of attempts to change a counter that other servers change too.
const ATTEMPTS_MAX: u32 = 50;

/// The blocks that a server has reserved.
#[derive(Default)]
pub(crate) struct Sequences(Mutex<BTreeMap<RelationId, Arc<Mutex<Option<Block>>>>>);

#[derive(Clone, Copy)]
struct Block {
    /// The counter as this server wrote it.
    reserved: SequenceCounter,
    /// The counter as the clients have seen it.
    served: SequenceCounter,
    increment: i64,
    /// The number of values that may still be served.
    remaining: i64,
    /// The size of the next block, if this one goes quickly.
    demand: i64,
    reserved_at: Instant,
}

/// What `currval` and `lastval` return.
#[derive(Default)]
pub(crate) struct SessionSequences {
    /// The last value of each sequence, and the start of the transaction that drew it.
    drawn: BTreeMap<RelationId, (SequenceCounter, Timestamp)>,
    /// The sequences that were drawn from since the last commit, while a transaction held them.
    held: BTreeSet<RelationId>,
    pub(super) last: Option<RelationId>,
}

impl SessionSequences {
    pub(super) fn current(&self, sequence: RelationId) -> Option<i64> {
        self.drawn.get(&sequence).map(|(counter, _)| counter.last_value)
    }

    /// Follows a change of relation numbers.
    pub(crate) fn renumber(&mut self, new: impl Fn(RelationId) -> RelationId) {
        let moved: Vec<_> =
            self.drawn.extract_if(.., |number, _| new(*number) != *number).collect();
        self.drawn.extend(moved.into_iter().map(|(number, drawn)| (new(number), drawn)));
        self.held = self.held.iter().copied().map(&new).collect();
        self.last = self.last.map(new);
    }

    /// Forgets a sequence whose number is used again, after its creation was rolled back.
    pub(crate) fn forget(&mut self, sequence: RelationId) {
        self.drawn.remove(&sequence);
    }

    /// Forgets the temporary sequences that no longer exist.
    pub(crate) fn forget_dropped(&mut self, temporary: &TemporaryRelations) {
        let is_dropped = |number: &RelationId, _: &mut _| temporary.contents(*number).is_none();
        self.drawn.extract_if(RelationId(FIRST_TEMPORARY).., is_dropped).for_each(drop);
    }
}

/// A counter with the hash of its row before the transaction.
type Stored = (SequenceCounter, Hash);

fn read(scope: &Scope, writes: &WriteSet, relation: &Relation) -> Result<Stored> {
    let number = relation.record.number;
    let row = providers::read_row(scope, writes, number, Sequence::counter_key(number))?;
    let counter = relation.sequence()?.counter(row.as_ref().map(|row| &row.values[..]));
    Ok((counter, row.map_or(Hash::ZERO, |row| row.before)))
}

/// Returns the counter after one more value, and the number of values that can follow in order.
fn advance(relation: &Relation, counter: SequenceCounter) -> Result<(SequenceCounter, i64)> {
    let (sequence, name) = (relation.sequence()?, &relation.record.name);
    let (first, limit, bound) = match sequence.increment > 0 {
        true => (sequence.min, sequence.max, "maximum"),
        false => (sequence.max, sequence.min, "minimum"),
    };
    let next =
        counter.last_value.checked_add(if counter.is_called { sequence.increment } else { 0 });
    let next = next.filter(|next| (sequence.min..=sequence.max).contains(next));
    let last_value = next.or(sequence.cycle.then_some(first)).ok_or_else(|| {
        SqlError::new(
            "2200H",
            format!("nextval: reached {bound} value of sequence \"{name}\" ({limit})"),
        )
    })?;
    let following = limit.abs_diff(last_value) / sequence.increment.unsigned_abs();
    Ok((
        SequenceCounter { last_value, is_called: true, ..counter },
        i64::try_from(following).unwrap_or(i64::MAX),
    ))
}

/// One sequence, for one statement.
#[derive(Clone, Copy)]
pub(super) struct Counter<'a> {
    pub store: Store<'a>,
    pub relation: &'a Relation,
}

impl Counter<'_> {
    fn number(self) -> RelationId {
        self.relation.record.number
    }

    /// Returns the counter, if the sequence is temporary.
    fn temporary(self) -> Option<Arc<Mutex<SequenceCounter>>> {
        self.store.context.writes().temporary.counter(self.number())
    }

    /// Returns whether the open transaction holds the counter.
    fn is_local(self) -> bool {
        let context = self.store.context;
        self.relation.hash.is_zero()
            || context.session.login.is_planner
            || context.writes().modifies(self.number())
    }

    /// Reads the counter of the open transaction. A rollback to a savepoint does not turn it back.
    fn read_local(self) -> Result<Stored> {
        if let Some(counter) = self.temporary() {
            return Ok((*counter.lock(), Hash::ZERO));
        }
        let context = self.store.context;
        let (counter, before) = read(self.store.scope, &context.writes(), self.relation)?;
        let drawn = context.session.sequences.lock().drawn.get(&self.number()).copied();
        let drawn = drawn.filter(|(drawn, at)| {
            *at == context.transaction_time() && drawn.epoch == counter.epoch
        });
        Ok((drawn.map_or(counter, |(drawn, _)| drawn), before))
    }

    fn write_local(self, counter: SequenceCounter, before: Hash) -> Result<()> {
        if self.relation.is_temporary() {
            let session = &self.store.context.session;
            return session.change_temporary(|it| it.restart(self.number(), counter));
        }
        self.store.write(
            self.relation,
            Sequence::counter_key(self.number()),
            before,
            Some(Arc::new(counter.row())),
        )
    }

    fn with_block<T>(self, work: impl FnOnce(&mut Option<Block>) -> Result<T>) -> Result<T> {
        let context = self.store.context;
        let block = Arc::clone(context.engine.sequences.0.lock().entry(self.number()).or_default());
        // Another session holds the lock while it waits for the ledger.
        let locked =
            context.session.interrupt.wait(Duration::MAX, |slice| block.try_lock_for(slice))?;
        work(&mut *locked.ok_or_else(|| SqlError::canceled("a wait for a sequence"))?)
    }

    /// Returns the newest final state: its scope, the sequence, and where the counter stands for
    /// this server's clients.
    fn read_newest(self, block: Option<&Block>) -> Result<(Scope, Arc<Relation>, Stored)> {
        let context = self.store.context;
        let snapshot = context.session.newest_snapshot()?;
        let scope = Scope {
            catalog: context.engine.catalogs.at(&snapshot)?,
            snapshot,
            ..self.store.scope.clone()
        };
        let dropped = || {
            SqlError::new(
                code::NO_TABLE,
                format!("relation \"{}\" does not exist", self.relation.record.name),
            )
        };
        let relation = Arc::clone(scope.catalog.get(self.number()).ok_or_else(dropped)?);
        let (counter, before) = read(&scope, &WriteSet::default(), &relation)?;
        let served =
            block.filter(|block| block.reserved == counter).map_or(counter, |block| block.served);
        Ok((scope, relation, (served, before)))
    }

    /// Replaces the block with the one that `plan` derives from the newest state.
    fn reserve(
        self,
        block: &mut Option<Block>,
        plan: impl Fn(&Relation, SequenceCounter) -> Result<Block>,
    ) -> Result<SequenceCounter> {
        let (context, mut attempts) = (self.store.context, 0);
        loop {
            let (scope, relation, (counter, expected)) = self.read_newest(block.as_ref())?;
            let planned = plan(&relation, counter)?;
            let (key, values) = (Sequence::counter_key(self.number()), planned.reserved.row());
            let change = if expected.is_zero() {
                RowChange::Insert { values }
            } else {
                RowChange::Update { key, expected, values }
            };
            let write = Operation::Write {
                relation: self.number(),
                definition: relation.hash,
                changes: vec![change],
            };
            let (engine, role) = (Arc::clone(&context.engine), context.role().to_owned());
            attempts += 1;
            match context.session.wait_for(move || {
                commit::submit(&engine, &role, vec![write], None, &scope.snapshot)
            })? {
                Ok(_) => return Ok(block.insert(planned).served),
                Err(failure) if attempts < ATTEMPTS_MAX && failure.is_retryable(true) => {}
                Err(failure) => return Err(failure.error),
            }
        }
    }

    fn next_shared(self, block: &mut Option<Block>) -> Result<SequenceCounter> {
        let (seen, _) = read(self.store.scope, &WriteSet::default(), self.relation)?;
        if let Some(block) =
            block.as_mut().filter(|block| block.remaining > 0 && seen.epoch <= block.served.epoch)
        {
            block.remaining -= 1;
            block.served.last_value += block.increment;
            return Ok(block.served);
        }
        let (size, demand) =
            match block.map(|block| (block.demand, block.reserved_at.elapsed() < BLOCK_TIME)) {
                Some((demand, true)) => (demand, (2 * demand).min(BLOCK_VALUES_MAX)),
                Some((demand, false)) => ((demand / 4).max(1), (demand / 4).max(1)),
                None => (1, 1),
            };
        self.reserve(block, |relation, counter| {
            let ((served, following), increment) =
                (advance(relation, counter)?, relation.sequence()?.increment);
            let remaining = following.min(size - 1);
            // The sum is within the sequence's bounds, even if the product is not.
            let last_value = served.last_value.wrapping_add(remaining.wrapping_mul(increment));
            let reserved = SequenceCounter { last_value, ..served };
            Ok(Block {
                reserved,
                served,
                increment,
                remaining,
                demand,
                reserved_at: Instant::now(),
            })
        })
    }

    fn remember(self, counter: SequenceCounter) {
        let context = self.store.context;
        context
            .session
            .sequences
            .lock()
            .drawn
            .insert(self.number(), (counter, context.transaction_time()));
    }

    pub(super) fn next(self) -> Result<i64> {
        let counter = if let Some(counter) = self.temporary() {
            let mut counter = counter.lock();
            *counter = advance(self.relation, *counter)?.0;
            *counter
        } else if self.is_local() {
            let (counter, before) = self.read_local()?;
            let (counter, _) = advance(self.relation, counter)?;
            self.store.context.session.sequences.lock().held.insert(self.number());
            self.write_local(counter, before).map(|()| counter)?
        } else {
            self.with_block(|block| self.next_shared(block))?
        };
        self.remember(counter);
        self.store.context.session.sequences.lock().last = Some(self.number());
        Ok(counter.last_value)
    }

    pub(super) fn set(self, last_value: i64, is_called: bool) -> Result<()> {
        let set = |old: SequenceCounter| SequenceCounter {
            last_value,
            is_called,
            epoch: old.epoch.wrapping_add(1),
        };
        let counter = if let Some(counter) = self.temporary() {
            let mut counter = counter.lock();
            *counter = set(*counter);
            *counter
        } else if self.is_local() {
            let (counter, before) = self.read_local()?;
            self.write_local(set(counter), before).map(|()| set(counter))?
        } else {
            let block = |served| Block {
                reserved: served,
                served,
                increment: 0,
                remaining: 0,
                demand: 1,
                reserved_at: Instant::now(),
            };
            self.with_block(|current| self.reserve(current, |_, counter| Ok(block(set(counter)))))?
        };
        if is_called {
            self.remember(counter);
        }
        Ok(())
    }
}

/// Writes again the counters that a rollback to a savepoint has turned back.
pub(super) fn restore_counters(context: &StatementContext) -> Result<()> {
    let held = std::mem::take(&mut context.session.sequences.lock().held);
    for number in held.into_iter().filter(|number| context.writes().modifies(*number)) {
        let store = Store::of(context)?;
        let relation = store.scope.catalog.get(number).filter(|it| it.sequence().is_ok());
        let Some(relation) = relation else { continue };
        let counter = Counter { store, relation };
        let stored = read(store.scope, &context.writes(), relation)?;
        let served = counter.read_local()?;
        if served != stored {
            let (value, before) = served;
            counter.write_local(value, before)?;
        }
    }
    Ok(())
}

/// Returns the state of a sequence as its clients have seen it.
pub(crate) fn sequence_state(
    relation: &Relation,
    context: &StatementContext,
) -> Result<SequenceCounter> {
    let counter = Counter { store: Store::of(context)?, relation };
    if context.as_of().is_some() {
        return Err(SqlError::not_supported(
            "reading a sequence as of an earlier block is not supported",
        ));
    }
    match counter.is_local() {
        true => Ok(counter.read_local()?.0),
        false => counter.with_block(|block| Ok(counter.read_newest(block.as_ref())?.2.0)),
    }
}

/// Moves the counter into the open transaction, whose commit voids all blocks, and returns it. With
/// `restart`, that is the next value.
pub(crate) fn reset_sequence(
    relation: &Relation,
    restart: Option<i64>,
    context: &StatementContext,
) -> Result<SequenceCounter> {
    let counter = Counter { store: Store::of(context)?, relation };
    let (old, before) = match counter.is_local() {
        true => counter.read_local()?,
        false => counter.with_block(|block| {
            // A further value now needs a reservation, with which this transaction conflicts.
            block.iter_mut().for_each(|block| block.remaining = 0);
            Ok(counter.read_newest(block.as_ref())?.2)
        })?,
    };
    let (last_value, is_called) =
        restart.map_or((old.last_value, old.is_called), |value| (value, false));
    let new = SequenceCounter { last_value, is_called, epoch: old.epoch.wrapping_add(1) };
    counter.write_local(new, before).map(|()| new)
}
