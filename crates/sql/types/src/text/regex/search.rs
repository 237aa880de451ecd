//! Finds the matches of a regular expression by running all paths of its automaton at once, and
//! then divides a match among the groups (section 9.7.3.5 of the PostgreSQL manual).

use super::Span;
use super::program::{Code, Instruction, Part, Regex, Shape};
use super::syntax::Anchor;
use crate::text::characters::is_word;
use crate::{Environment, Result};
use std::collections::HashSet;

/// The successive matches of an expression in a string.
pub(in crate::text) struct Search<'a> {
    regex: &'a Regex,
    text: &'a str,
    env: &'a dyn Environment,
    /// Where the next match may begin, or `None` if there is no further match.
    next_start: Option<usize>,
    /// For each instruction, the last step in which a path reached it.
    visited: Vec<u64>,
    step: u64,
}

/// A path through the automaton: its next instruction, and the offset at which it began.
type Path = (usize, usize);

/// Which paths a scan follows after it has reported a match.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Follow {
    All,
    /// Those that began before this offset.
    Before(usize),
}

impl<'a> Search<'a> {
    pub(in crate::text) fn new(
        regex: &'a Regex,
        text: &'a str,
        start: Option<usize>,
        env: &'a dyn Environment,
    ) -> Self {
        Self {
            regex,
            text,
            env,
            next_start: start,
            visited: vec![0; regex.instructions.len()],
            step: 0,
        }
    }

    /// Returns whether there is a further match.
    pub(in crate::text) fn is_match(&mut self) -> Result<bool> {
        Ok(self.find(|_| Follow::Before(0))?.is_some())
    }

    /// Returns the next match: the leftmost, and of those the longest or the shortest.
    pub(in crate::text) fn next_match(&mut self) -> Result<Option<Span>> {
        let wants_longer = !self.regex.root.prefers_shortest();
        let found = self.find(|span| Follow::Before(span.start + usize::from(wants_longer)))?;
        self.next_start = found.as_ref().and_then(|span| match span.is_empty() {
            true => self.after(span.end).map(|character| span.end + character.len_utf8()),
            false => Some(span.end),
        });
        Ok(found)
    }

    /// Returns what each group matched within a match.
    pub(in crate::text) fn groups(&mut self, span: Span) -> Result<Vec<Option<Span>>> {
        let mut groups = vec![None; self.regex.group_count];
        self.divide(&self.regex.root, span, &mut groups)?;
        Ok(groups)
    }

    /// Returns the last match that a scan of the rest of the string reports.
    fn find(&mut self, follow: impl Fn(&Span) -> Follow) -> Result<Option<Span>> {
        let (Some(start), mut found) = (self.next_start, None) else { return Ok(None) };
        self.scan(&self.regex.root.code, start..self.text.len(), false, &mut |span| {
            follow(found.insert(span))
        })?;
        Ok(found)
    }

    fn before(&self, offset: usize) -> Option<char> {
        self.text.get(..offset)?.chars().next_back()
    }

    fn after(&self, offset: usize) -> Option<char> {
        self.text.get(offset..)?.chars().next()
    }

    /// Runs code over a part of the string. For each offset at which a match ends, in ascending
    /// order, it reports the match that begins first.
    fn scan(
        &mut self,
        code: &Code,
        within: Span,
        is_anchored: bool,
        report: &mut dyn FnMut(Span) -> Follow,
    ) -> Result<()> {
        let (regex, mut offset, mut follow) = (self.regex, within.start, Follow::All);
        // Paths are in the order of their beginnings, so that the earliest claims each instruction.
        let (mut paths, mut survivors, mut pending) = (Vec::<Path>::new(), Vec::new(), Vec::new());
        loop {
            self.env.check_interrupt()?;
            if offset == within.start || !is_anchored && follow == Follow::All {
                paths.push((code.start, offset));
            }
            self.step += 1;
            let (step, next, mut has_reported) =
                (self.step, self.after(offset).filter(|_| offset < within.end), false);
            pending.extend(paths.drain(..).rev());
            while let Some((at, began)) = pending.pop() {
                if matches!(follow, Follow::Before(limit) if began >= limit) {
                    continue;
                }
                if at == code.end {
                    if !std::mem::replace(&mut has_reported, true) {
                        follow = report(began..offset);
                    }
                    continue;
                }
                if self
                    .visited
                    .get_mut(at)
                    .is_none_or(|visited| std::mem::replace(visited, step) == step)
                {
                    continue;
                }
                match regex.instructions.get(at) {
                    Some(Instruction::Set(set)) if next.is_some_and(|next| set.contains(next)) => {
                        survivors.push((at + 1, began))
                    }
                    Some(Instruction::Anchor(anchor)) if self.is_at(*anchor, offset) => {
                        pending.push((at + 1, began))
                    }
                    Some(Instruction::Lookaround { is_ahead, is_negated, end })
                        if self.looks_at(&(at + 1..*end), offset, *is_ahead)? != *is_negated =>
                    {
                        pending.push((*end, began));
                    }
                    Some(Instruction::Fork(target)) => {
                        pending.extend([(*target, began), (at + 1, began)])
                    }
                    Some(Instruction::Jump(target)) => pending.push((*target, began)),
                    _ => {}
                }
            }
            std::mem::swap(&mut paths, &mut survivors);
            match next {
                Some(next) if !paths.is_empty() || !is_anchored && follow == Follow::All => {
                    offset += next.len_utf8()
                }
                _ => return Ok(()),
            }
        }
    }

    fn is_at(&self, anchor: Anchor, offset: usize) -> bool {
        let (before, after) = (self.before(offset), self.after(offset));
        let words = || (before.is_some_and(is_word), after.is_some_and(is_word));
        match anchor {
            Anchor::TextStart => before.is_none(),
            Anchor::TextEnd => after.is_none(),
            Anchor::LineStart => matches!(before, None | Some('\n')),
            Anchor::LineEnd => matches!(after, None | Some('\n')),
            Anchor::WordStart => words() == (false, true),
            Anchor::WordEnd => words() == (true, false),
            Anchor::WordBoundary => matches!(words(), (true, false) | (false, true)),
            Anchor::NoWordBoundary => matches!(words(), (true, true) | (false, false)),
        }
    }

    /// Returns whether code matches a string that begins, or else one that ends, at an offset.
    fn looks_at(&mut self, code: &Code, offset: usize, is_ahead: bool) -> Result<bool> {
        if !is_ahead {
            return self.reaches_end(code, 0..offset, false);
        }
        let mut is_found = false;
        self.scan(code, offset..self.text.len(), true, &mut |_| {
            is_found = true;
            Follow::Before(0)
        })?;
        Ok(is_found)
    }

    /// Returns whether code has a match that ends where the span ends.
    fn reaches_end(&mut self, code: &Code, span: Span, is_anchored: bool) -> Result<bool> {
        let mut last_end = None;
        self.scan(code, span.clone(), is_anchored, &mut |found| {
            last_end = Some(found.end);
            Follow::All
        })?;
        Ok(last_end == Some(span.end))
    }

    /// Returns where a part can end if it begins at the start of a span, the preferred end last.
    fn ends(&mut self, part: &Part, span: Span) -> Result<Vec<usize>> {
        let (env, mut ends, mut outcome) = (self.env, Vec::new(), Ok(()));
        self.scan(&part.code, span, true, &mut |found| {
            ends.push(found.end);
            outcome = env.check_value_size(size_of_val(ends.as_slice()));
            if outcome.is_ok() { Follow::All } else { Follow::Before(0) }
        })?;
        if part.prefers_shortest() {
            ends.reverse();
        }
        outcome.map(|()| ends)
    }

    /// Sets the groups within a part, which is known to match the span.
    fn divide(&mut self, part: &Part, mut span: Span, groups: &mut [Option<Span>]) -> Result<()> {
        match &part.shape {
            Shape::Opaque => {}
            Shape::Group(index, inner) => {
                if let Some(group) = groups.get_mut(*index) {
                    *group = Some(span.clone());
                }
                self.divide(inner, span, groups)?;
            }
            Shape::Sequence(parts) => {
                let needed = parts.iter().rposition(Part::has_groups).map_or(0, |last| last + 1);
                for inner in parts.iter().take(needed) {
                    let (rest, mut ends) =
                        (inner.code.end..part.code.end, self.ends(inner, span.clone())?);
                    while let Some(end) = ends.pop() {
                        if ends.is_empty() || self.reaches_end(&rest, end..span.end, true)? {
                            self.divide(inner, span.start..end, groups)?;
                            span.start = end;
                            break;
                        }
                    }
                }
            }
            Shape::Alternatives(parts) => {
                for inner in parts {
                    if self.reaches_end(&inner.code, span.clone(), true)? {
                        return self.divide(inner, span, groups);
                    }
                }
            }
            Shape::Iteration { body, max } => {
                if let Some(start) = self.last_iteration(body, *max, span.clone())? {
                    self.divide(body, start..span.end, groups)?;
                }
            }
        }
        Ok(())
    }

    /// Divides a span into repetitions that are not empty, each as long or short as the body
    /// prefers, and returns where the last begins.
    fn last_iteration(
        &mut self,
        body: &Part,
        max: Option<u32>,
        span: Span,
    ) -> Result<Option<usize>> {
        if span.is_empty() {
            let repeats_once =
                !body.prefers_shortest() && self.reaches_end(&body.code, span.clone(), true)?;
            return Ok(repeats_once.then_some(span.start));
        }
        // A depth-first search over (start of a repetition, its end, repetitions left after it).
        let (mut pending, mut tried) = (vec![(span.start, span.start, max)], HashSet::new());
        while let Some((start, end, left)) = pending.pop() {
            if end == span.end {
                return Ok(Some(start));
            }
            if left != Some(0) && tried.insert((end, left)) {
                let further =
                    self.ends(body, end..span.end)?.into_iter().filter(|further| *further > end);
                pending.extend(further.map(|further| (end, further, left.map(|left| left - 1))));
                self.env.check_value_size(
                    (pending.len() + tried.len()) * size_of::<(usize, usize, Option<u32>)>(),
                )?;
            }
        }
        Ok(None)
    }
}
