//! Joins. A hash join is a nested loop whose right side is a look-up in a cached hash table.

use super::buffer::{KeyTable, RowBuffer};
use super::stream::{no_rows, retain};
use super::subplan::Content;
use super::{Context, Rows, open};
use crate::plan::operator::{AdaptiveLookup, FullJoin, Join, Lookup};
use kanjo_sql_types::{Datum, Result, code};
use std::sync::Arc;

/// Rows by key. Those of one key form a list in their original order.
pub(super) struct JoinTable {
    keys: KeyTable,
    /// The first and last row of each key.
    ends: Vec<(usize, usize)>,
    rows: RowBuffer,
    /// The next row with the same key.
    next: Vec<Option<usize>>,
}

impl JoinTable {
    /// Reads the input. The inner error is the table's own lack of memory.
    fn build(lookup: &Lookup, context: &mut Context<'_>) -> Result<Result<Self>> {
        let (keys, rows) = (KeyTable::new(context.memory()), RowBuffer::new(context.memory()));
        let mut table = Self { keys, ends: Vec::new(), rows, next: Vec::new() };
        let (mut input, mut key) = (open(&lookup.input, context)?, Vec::new());
        while input(context)? {
            context.evaluate_into(&lookup.keys, &mut key)?;
            if let Err(error) = table.insert(&key, context.values(&lookup.saved)) {
                return Ok(Err(error));
            }
        }
        Ok(Ok(table))
    }

    fn insert(&mut self, key: &[Datum], row: impl Iterator<Item = Datum>) -> Result<()> {
        let (at, (number, _)) = (self.rows.len(), self.keys.insert(key)?);
        self.next.push(None);
        match self.ends.get_mut(number) {
            Some((_, last)) => self
                .next
                .get_mut(std::mem::replace(last, at))
                .into_iter()
                .for_each(|next| *next = Some(at)),
            None => self.ends.push((at, at)),
        }
        self.rows.push(row)
    }

    /// Returns the first row that matches the current values of the probes.
    fn probe(&self, lookup: &Lookup, context: &mut Context<'_>) -> Result<Option<usize>> {
        if self.rows.len() == 0 {
            return Ok(None);
        }
        let key = context.evaluate_all(&lookup.probes)?;
        let number = self.keys.find(&key).filter(|_| !key.iter().any(Datum::is_null));
        Ok(number.and_then(|number| self.ends.get(number)).map(|(first, _)| *first))
    }

    /// Loads the row at `position`, if any, and advances to the next one with the same key.
    fn advance(
        &self,
        position: &mut Option<usize>,
        lookup: &Lookup,
        context: &mut Context<'_>,
    ) -> Result<Option<usize>> {
        context.env.check_interrupt()?;
        let Some(at) = *position else { return Ok(None) };
        context.load(&lookup.saved, self.rows.row(at));
        *position = self.next.get(at).copied().flatten();
        Ok(Some(at))
    }
}

pub(super) fn lookup(lookup: Arc<Lookup>, context: &mut Context<'_>) -> Result<Rows> {
    let content = match context.cached(&lookup.cache) {
        Some(content @ (Content::Table(_) | Content::TooLarge)) => content,
        known => {
            let content = match known.is_none() && lookup.is_optional {
                true => Content::Streamed,
                false => match JoinTable::build(&lookup, context)? {
                    Err(_) if lookup.is_optional => Content::TooLarge,
                    table => Content::Table(Arc::new(table?)),
                },
            };
            context.keep(&lookup.cache, content.clone());
            content
        }
    };
    let Content::Table(table) = content else { return filtered(lookup, context) };
    let mut position = table.probe(&lookup, context)?;
    Ok(Box::new(move |context| Ok(table.advance(&mut position, &lookup, context)?.is_some())))
}

pub(super) fn adaptive_lookup(it: &AdaptiveLookup, context: &mut Context<'_>) -> Result<Rows> {
    let cache = &it.lookup.cache;
    if context.cached(cache).is_none() && it.table.is_scan_cheaper(context.env) {
        let content = match JoinTable::build(&it.lookup, context) {
            Ok(Ok(table)) => Content::Table(Arc::new(table)),
            Err(error) if error.code != code::IO => return Err(error),
            // The look-ups need no memory, and may not need the blocks that cannot be read.
            Ok(Err(_)) | Err(_) => Content::TooLarge,
        };
        context.keep(cache, content);
    }
    match context.cached(cache) {
        Some(Content::Table(_)) => open(&it.hashed, context),
        _ => open(&it.indexed, context),
    }
}

/// Answers a look-up by reading its input.
fn filtered(lookup: Arc<Lookup>, context: &mut Context<'_>) -> Result<Rows> {
    let (wanted, mut key) = (context.evaluate_all(&lookup.probes)?, Vec::new());
    if wanted.iter().any(Datum::is_null) {
        return Ok(no_rows());
    }
    Ok(retain(open(&lookup.input, context)?, move |context| {
        context.evaluate_into(&lookup.keys, &mut key).map(|()| key == wanted)
    }))
}

pub(super) fn join(join: Arc<Join>, context: &mut Context<'_>) -> Result<Rows> {
    let (mut left, mut right) = (open(&join.left, context)?, no_rows());
    Ok(Box::new(move |context| {
        if right(context)? {
            return Ok(true);
        }
        loop {
            right = no_rows();
            if !left(context)? {
                return Ok(false);
            }
            right = open(&join.right, context)?;
            if right(context)? {
                return Ok(true);
            }
            if let Some(padded) = &join.padded {
                right = no_rows();
                context.load(padded, &[]);
                return Ok(true);
            }
        }
    }))
}

pub(super) fn full_join(join: Arc<FullJoin>, context: &mut Context<'_>) -> Result<Rows> {
    let table = JoinTable::build(&join.right, context)??;
    let mut is_matched = vec![false; table.rows.len()];
    let mut left = Some(open(&join.left, context)?);
    let (mut position, mut lacks_match, mut remaining) = (None, false, 0..table.rows.len());
    Ok(Box::new(move |context| {
        while let Some(rows) = &mut left {
            while let Some(at) = table.advance(&mut position, &join.right, context)? {
                if context.all_hold(&join.conditions)? {
                    is_matched.get_mut(at).into_iter().for_each(|flag| *flag = true);
                    lacks_match = false;
                    return Ok(true);
                }
            }
            if std::mem::take(&mut lacks_match) {
                context.load(&join.right.saved, &[]);
                return Ok(true);
            }
            match rows(context)? {
                true => (position, lacks_match) = (table.probe(&join.right, context)?, true),
                false => left = None,
            }
        }
        let mut unmatched = remaining.find(|at| is_matched.get(*at) == Some(&false));
        context.load(&join.padded, &[]);
        Ok(table.advance(&mut unmatched, &join.right, context)?.is_some())
    }))
}
