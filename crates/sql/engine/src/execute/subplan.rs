//! Evaluates subqueries, and caches their results while their outer columns keep their values.

use super::buffer::{KeyTable, Memory, bytes_of};
use super::expression::connect;
use super::join::JoinTable;
use super::{Context, malformed, open};
use crate::bound::Expr;
use crate::plan::operator::{Cache, Query, Subplan, SubplanKind};
use kanjo_sql_types::{Datum, Result, SqlError};
use std::sync::Arc;

/// The content of a cache, with the values of its free columns.
pub(super) struct Cached {
    outer: Vec<Datum>,
    content: Content,
}

#[derive(Clone)]
pub(super) enum Content {
    Value(
        Datum,
        #[allow(dead_code, reason = "it releases memory when dropped")] Option<Arc<Memory>>,
    ),
    Set(Arc<MemberSet>),
    Table(Arc<JoinTable>),
    /// An optional look-up has run once without a table.
    Streamed,
    /// The table of an optional look-up does not fit in memory.
    TooLarge,
}

/// The right side of an `IN`.
pub(super) struct MemberSet {
    pub members: KeyTable,
    /// The members that contain a NULL.
    with_nulls: Vec<usize>,
}

impl MemberSet {
    fn insert(&mut self, key: &[Datum]) -> Result<()> {
        let (number, is_new) = self.members.insert(key)?;
        self.with_nulls.extend((is_new && key.iter().any(Datum::is_null)).then_some(number));
        Ok(())
    }

    /// Returns true if a member equals the key, or else NULL if one differs from it only in NULLs.
    fn contains(&self, key: &[Datum], context: &Context<'_>) -> Result<Datum> {
        let has_null = key.iter().any(Datum::is_null);
        if !has_null && self.members.find(key).is_some() {
            return Ok(true.into());
        }
        let all = 0..if has_null { self.members.keys.len() } else { 0 };
        for at in all.chain(self.with_nulls.iter().copied()) {
            context.env.check_interrupt()?;
            if self
                .members
                .keys
                .row(at)
                .iter()
                .zip(key)
                .all(|(a, b)| a.is_null() || b.is_null() || a == b)
            {
                return Ok(Datum::Null);
            }
        }
        Ok(false.into())
    }
}

impl<'a> Context<'a> {
    /// Returns the content of a cache if it is still valid, and otherwise drops it.
    pub(super) fn cached(&mut self, cache: &Cache) -> Option<Content> {
        let cached = self.state.caches.get(&cache.slot)?;
        if cache.free.iter().zip(&cached.outer).all(|(id, value)| self.get(*id).is_identical(value))
        {
            return Some(cached.content.clone());
        }
        self.state.caches.remove(&cache.slot);
        None
    }

    pub(super) fn keep(&mut self, cache: &Cache, content: Content) {
        let outer = self.values(&cache.free).collect();
        self.state.caches.insert(cache.slot, Cached { outer, content });
    }

    fn subplan_at(&self, index: usize) -> Result<&'a Subplan> {
        self.subplans.get(index).ok_or_else(|| malformed("a subplan is missing"))
    }

    pub(super) fn subplan(&mut self, index: usize, args: &[Expr]) -> Result<Datum> {
        match self.content(index)? {
            Content::Set(set) if set.members.keys.len() == 0 => Ok(false.into()),
            Content::Set(set) => self.evaluate_all(args).and_then(|key| set.contains(&key, self)),
            Content::Value(value, _) => Ok(value),
            _ => Err(malformed("a subplan shares its cache")),
        }
    }

    /// Returns the cached or computed result of a subplan.
    pub(super) fn content(&mut self, index: usize) -> Result<Content> {
        let subplan = self.subplan_at(index)?;
        if let Some(content) = self.cached(&subplan.cache) {
            return Ok(content);
        }
        let content = self.run(&subplan.kind)?;
        if !subplan.is_volatile || subplan.cache.free.is_empty() {
            self.keep(&subplan.cache, content.clone());
        }
        Ok(content)
    }

    fn run(&mut self, kind: &SubplanKind) -> Result<Content> {
        let new_set = |memory| MemberSet { members: KeyTable::new(memory), with_nulls: Vec::new() };
        let value = match kind {
            SubplanKind::Exists(root) => open(root, self)?(self)?.into(),
            SubplanKind::Scalar(query) => {
                let mut rows = open(&query.root, self)?;
                if !rows(self)? {
                    return Ok(Content::Value(Datum::Null, None));
                }
                let value = self.first_value(query);
                if rows(self)? {
                    return Err(SqlError::new(
                        "21000",
                        "more than one row returned by a subquery used as an expression",
                    ));
                }
                value
            }
            SubplanKind::Array(query) => {
                let (mut rows, mut elements, mut memory) =
                    (open(&query.root, self)?, Vec::new(), self.memory());
                while rows(self)? {
                    let element = self.first_value(query);
                    memory.grow(bytes_of(&element))?;
                    elements.push(element);
                }
                drop(memory);
                Datum::array(elements, self.env)?
            }
            SubplanKind::Any(root, test) => {
                let mut rows = open(root, self)?;
                connect(true, || rows(self)?.then(|| self.evaluate(test)).transpose())?
            }
            SubplanKind::InRows(root, keys) => {
                let (mut rows, mut set, mut key) =
                    (open(root, self)?, new_set(self.memory()), Vec::new());
                while rows(self)? {
                    self.evaluate_into(keys, &mut key)?;
                    set.insert(&key)?;
                }
                return Ok(Content::Set(Arc::new(set)));
            }
            SubplanKind::InArray(array) => {
                let Some(array) = self.array(array)? else {
                    return Ok(Content::Value(Datum::Null, None));
                };
                let mut set = new_set(self.memory());
                array.elements.chunks(1).try_for_each(|key| {
                    self.env.check_interrupt().and_then(|()| set.insert(key))
                })?;
                return Ok(Content::Set(Arc::new(set)));
            }
        };
        let mut memory = self.memory();
        memory.grow(value.heap_bytes())?;
        let memory = (value.heap_bytes() > 0).then(|| Arc::new(memory));
        Ok(Content::Value(value, memory))
    }

    fn first_value(&self, query: &Query) -> Datum {
        self.values(&query.columns).next().into()
    }
}
