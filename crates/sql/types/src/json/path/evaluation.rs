//! The evaluation of a `jsonpath`, depth first. The lax mode unwraps arrays where an object is
//! needed, wraps other values where an array is, and skips what is missing.

use super::{Chain, Expression, Method, Predicate, Start, Step, Subscript};
use crate::builtins::Comparison;
use crate::json::Json;
use crate::{Environment, Numeric, SqlError};
use std::borrow::Cow;

/// A result of a path.
pub(super) type Item<'a> = Cow<'a, Json>;

/// The reason why an evaluation has ended early.
pub(super) enum Failure {
    /// The document does not fit a strict path, with the SQLSTATE and the message. A predicate is
    /// then unknown.
    Structure(&'static str, String),
    Fatal(SqlError),
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Self {
        Self::Fatal(error)
    }
}

type Outcome = Result<(), Failure>;

/// The value of a predicate, or `None` if it is unknown.
type Truth = Result<Option<bool>, SqlError>;

/// The application of a path to a document.
pub(super) struct Evaluation<'a> {
    pub root: &'a Json,
    /// The operators have none.
    pub variables: Option<&'a Json>,
    pub is_strict: bool,
    pub env: &'a dyn Environment,
}

/// The results of a chain so far.
struct Results<'a> {
    items: Vec<Item<'a>>,
    /// The memory that copies of them would take. Subscripts can repeat an item many times.
    bytes: usize,
    method: Option<Method>,
    stops_at_first: bool,
}

impl<'a> Evaluation<'a> {
    /// Returns the results, as far as they were found, and whether those are all.
    pub(super) fn items(
        &self,
        expression: &'a Expression,
        needs_only_one: bool,
    ) -> (Vec<Item<'a>>, Outcome) {
        match expression {
            Expression::Chain(chain) => self.chain(chain, self.root, needs_only_one),
            Expression::Predicate(predicate) => match self.test(predicate, self.root) {
                Ok(truth) => (vec![Cow::Owned(truth.map_or(Json::Null, Json::Bool))], Ok(())),
                Err(error) => (Vec::new(), Err(error.into())),
            },
        }
    }

    fn chain(
        &self,
        Chain { start, steps, method }: &'a Chain,
        current: &'a Json,
        needs_only_one: bool,
    ) -> (Vec<Item<'a>>, Outcome) {
        let start = match start {
            Start::Root => Ok(self.root),
            Start::Current => Ok(current),
            Start::Literal(json) => Ok(json),
            Start::Variable(name) => {
                self.variables.and_then(|it| it.field(name)).ok_or_else(|| {
                    SqlError::new("42704", format!("could not find jsonpath variable \"{name}\""))
                        .into()
                })
            }
        };
        // A strict path must go on, to find its errors.
        let stops_at_first = needs_only_one && !self.is_strict;
        let mut results = Results { items: Vec::new(), bytes: 0, method: *method, stops_at_first };
        let outcome = start.and_then(|start| self.walk(steps, start, true, &mut results));
        (results.items, outcome)
    }

    /// Fails in the strict mode.
    fn misfit(&self, code: &'static str, message: impl FnOnce() -> String) -> Outcome {
        if self.is_strict { Err(Failure::Structure(code, message())) } else { Ok(()) }
    }

    fn needs(&self, code: &'static str, accessor: &str, kind: &str) -> Outcome {
        self.misfit(code, || format!("jsonpath {accessor} can only be applied to an {kind}"))
    }

    /// Applies steps to a value. Only the outermost of nested arrays `may_unwrap`.
    fn walk(
        &self,
        steps: &'a [Step],
        value: &'a Json,
        may_unwrap: bool,
        results: &mut Results<'a>,
    ) -> Outcome {
        self.env.check_interrupt()?;
        if results.stops_at_first && !results.items.is_empty() {
            return Ok(());
        }
        let Some((step, rest)) = steps.split_first() else { return self.add(value, results) };
        let mut next = |value: &'a Json| self.walk(rest, value, true, results);
        match (step, value) {
            (Step::Member(_) | Step::AllMembers | Step::Filter(_), Json::Array(elements))
                if may_unwrap && !self.is_strict =>
            {
                elements.iter().try_for_each(|element| self.walk(steps, element, false, results))
            }
            (Step::Member(key), Json::Object(_)) => match value.field(key) {
                Some(member) => next(member),
                None => {
                    self.misfit("2203A", || format!("JSON object does not contain key \"{key}\""))
                }
            },
            (Step::Member(_), _) => self.needs("2203A", "member accessor", "object"),
            (Step::AllMembers, Json::Object(_)) | (Step::AllElements, Json::Array(_)) => {
                value.children().try_for_each(next)
            }
            (Step::AllMembers, _) => self.needs("2203C", "wildcard member accessor", "object"),
            (Step::AllElements, _) => {
                self.needs("22039", "wildcard array accessor", "array").and_then(|()| next(value))
            }
            (Step::Elements(ranges), _) => {
                if !matches!(value, Json::Array(_)) {
                    self.needs("22039", "array accessor", "array")?;
                }
                ranges.iter().try_for_each(|(from, to)| {
                    let selected = self.select(elements_of(value), *from, to.unwrap_or(*from))?;
                    selected.iter().try_for_each(&mut next)
                })
            }
            (Step::Filter(predicate), _) => match self.test(predicate, value)? {
                Some(true) => next(value),
                _ => Ok(()),
            },
        }
    }

    fn select(
        &self,
        elements: &'a [Json],
        from: Subscript,
        to: Subscript,
    ) -> Result<&'a [Json], Failure> {
        let last = elements.len() as i64 - 1;
        let [from, to] = [from, to].map(|subscript| match subscript {
            Subscript::Index(index) => i64::from(index),
            Subscript::Last(distance) => last - i64::from(distance.unwrap_or(0)),
        });
        if from < 0 || from > to || to > last {
            self.misfit("22033", || "jsonpath array subscript is out of bounds".to_owned())?;
        }
        let [start, end] = [from, to + 1].map(|index| index.clamp(0, last + 1) as usize);
        Ok(elements.get(start..end).unwrap_or_default())
    }

    fn add(&self, value: &'a Json, results: &mut Results<'a>) -> Outcome {
        let item = match results.method {
            None => Cow::Borrowed(value),
            Some(Method::Type) => Cow::Owned(Json::String(value.kind().name().to_owned())),
            Some(Method::Size) => {
                if !matches!(value, Json::Array(_)) {
                    self.needs("22039", "item method .size()", "array")?;
                }
                Cow::Owned(Json::Number(Numeric::from(elements_of(value).len() as i64)))
            }
        };
        results.bytes += item.heap_bytes();
        self.env.check_value_size(results.bytes)?;
        results.items.push(item);
        Ok(())
    }

    /// Returns the items of an operand, unless the document does not fit it.
    fn operand(
        &self,
        chain: &'a Chain,
        current: &'a Json,
        needs_only_one: bool,
    ) -> Result<Option<Vec<Item<'a>>>, SqlError> {
        match self.chain(chain, current, needs_only_one) {
            (items, Ok(())) => Ok(Some(items)),
            (_, Err(Failure::Structure(..))) => Ok(None),
            (_, Err(Failure::Fatal(error))) => Err(error),
        }
    }

    fn test(&self, predicate: &'a Predicate, current: &'a Json) -> Truth {
        let logical = |[left, right]: &'a [Predicate; 2], decisive: bool| -> Truth {
            let left = self.test(left, current)?;
            let right = if left == Some(decisive) { left } else { self.test(right, current)? };
            Ok(if right == Some(!decisive) { left } else { right })
        };
        Ok(match predicate {
            Predicate::Or(both) => logical(both, true)?,
            Predicate::And(both) => logical(both, false)?,
            Predicate::Not(operand) => self.test(operand, current)?.map(|truth| !truth),
            Predicate::IsUnknown(operand) => Some(self.test(operand, current)?.is_none()),
            Predicate::Exists(chain) => {
                self.operand(chain, current, true)?.map(|it| !it.is_empty())
            }
            Predicate::Compare(left, comparison, right) => {
                self.any_pair(left, right, true, current, |a, b| match (a, b) {
                    _ if a.kind() == b.kind() && a.kind().is_scalar() => {
                        Some(comparison.holds(a.cmp(b)))
                    }
                    (Json::Null, _) | (_, Json::Null) => Some(*comparison == Comparison::NotEqual),
                    _ => None,
                })?
            }
            Predicate::StartsWith(left, right) => {
                self.any_pair(left, right, false, current, |a, b| match (a, b) {
                    (Json::String(text), Json::String(prefix)) => Some(text.starts_with(prefix)),
                    _ => None,
                })?
            }
        })
    }

    /// Tests whether any item on the left is related to any on the right.
    fn any_pair(
        &self,
        left: &'a Chain,
        right: &'a Chain,
        unwraps_right: bool,
        current: &'a Json,
        test: impl Fn(&Json, &Json) -> Option<bool>,
    ) -> Truth {
        let Some(left) = self.operand(left, current, false)? else { return Ok(None) };
        let Some(right) = self.operand(right, current, false)? else { return Ok(None) };
        // One pair decides: a true one in the lax mode, and an unknown one in the strict mode.
        let (decisive, mut truth) = ((!self.is_strict).then_some(true), Some(false));
        for a in unwrapped(&left, !self.is_strict) {
            for b in unwrapped(&right, !self.is_strict && unwraps_right) {
                self.env.check_interrupt()?;
                match test(a, b) {
                    outcome if outcome == decisive => return Ok(outcome),
                    Some(false) => {}
                    outcome => truth = outcome,
                }
            }
        }
        Ok(truth)
    }
}

/// Returns the elements of an array, or else the value itself.
fn elements_of(value: &Json) -> &[Json] {
    if let Json::Array(elements) = value { elements } else { std::slice::from_ref(value) }
}

fn unwrapped<'a>(items: &'a [Item<'a>], unwraps: bool) -> impl Iterator<Item = &'a Json> {
    items.iter().flat_map(
        move |item| {
            if unwraps { elements_of(item) } else { std::slice::from_ref(&**item) }
        },
    )
}
