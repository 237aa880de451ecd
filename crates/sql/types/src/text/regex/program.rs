//! Compiles a regular expression to a nondeterministic automaton.
//!
//! # Invariants
//! The instructions of each subexpression are contiguous, and it has matched when control reaches
//! the instruction after them. So each part of an expression can also be run alone.

use super::syntax::{Anchor, Node, Preference, Set, Syntax};
use super::too_complex;
use crate::Result;
use std::ops::Range;
use std::sync::Arc;

/// How many nodes may be compiled, which bounds the work for one character. Each repetition of a
/// bound counts, and a large set counts as several.
const NODES_MAX: usize = 40_000;

/// The positions of the instructions of a subexpression.
pub(super) type Code = Range<usize>;

/// A compiled regular expression.
pub(in crate::text) struct Regex {
    pub(super) instructions: Vec<Instruction>,
    pub(super) root: Part,
    pub(super) group_count: usize,
}

pub(super) enum Instruction {
    /// Consumes a character of the set.
    Set(Arc<Set>),
    Anchor(Anchor),
    /// Tests the instructions from the next one up to `end`, and continues there.
    Lookaround {
        is_ahead: bool,
        is_negated: bool,
        end: usize,
    },
    /// Continues both with the next instruction and with the given one.
    Fork(usize),
    Jump(usize),
}

/// A subexpression, with what decides how a match is divided among its groups (section 9.7.3.5 of
/// the PostgreSQL manual).
pub(super) struct Part {
    pub(super) code: Code,
    pub(super) shape: Shape,
    traits: Traits,
}

pub(super) enum Shape {
    /// A part whose inner structure does not matter.
    Opaque,
    Group(usize, Box<Part>),
    /// Parts of which the earlier ones choose their lengths first.
    Sequence(Vec<Part>),
    Alternatives(Vec<Part>),
    /// Up to `max` repetitions, of which the last sets the groups.
    Iteration {
        body: Box<Part>,
        max: Option<u32>,
    },
}

#[derive(Clone, Copy, Default)]
struct Traits {
    preference: Option<Preference>,
    /// Whether it contains different preferences.
    is_mixed: bool,
    has_groups: bool,
}

impl Traits {
    fn preferring(preference: Option<Preference>) -> Self {
        Self { preference, ..Self::default() }
    }

    /// Combines the traits of two parts. The first that has a preference decides.
    fn then(self, next: Self) -> Self {
        let differ = self.preference.zip(next.preference).is_some_and(|(a, b)| a != b);
        Self {
            preference: self.preference.or(next.preference),
            is_mixed: self.is_mixed || next.is_mixed || differ,
            has_groups: self.has_groups || next.has_groups,
        }
    }

    fn is_plain(self) -> bool {
        !self.is_mixed && !self.has_groups
    }
}

impl Part {
    pub(super) fn prefers_shortest(&self) -> bool {
        self.traits.preference == Some(Preference::Shortest)
    }

    pub(super) fn has_groups(&self) -> bool {
        self.traits.has_groups
    }
}

impl Regex {
    pub(super) fn new(syntax: &Syntax) -> Result<Self> {
        let mut compiler = Compiler { instructions: Vec::new(), node_count: 0 };
        let root = compiler.compile(&syntax.root)?;
        Ok(Self { instructions: compiler.instructions, root, group_count: syntax.group_count })
    }
}

struct Compiler {
    instructions: Vec<Instruction>,
    node_count: usize,
}

impl Compiler {
    fn here(&self) -> usize {
        self.instructions.len()
    }

    /// Appends an instruction and returns its position.
    fn emit(&mut self, instruction: Instruction) -> usize {
        self.instructions.push(instruction);
        self.here() - 1
    }

    /// Makes the next instruction the target of an earlier one.
    fn link(&mut self, from: usize) {
        let here = self.here();
        if let Some(
            Instruction::Fork(target)
            | Instruction::Jump(target)
            | Instruction::Lookaround { end: target, .. },
        ) = self.instructions.get_mut(from)
        {
            *target = here;
        }
    }

    fn compile(&mut self, node: &Node) -> Result<Part> {
        self.node_count += 1;
        if self.node_count > NODES_MAX {
            return Err(too_complex());
        }
        let (start, plain) = (self.here(), (Shape::Opaque, Traits::default()));
        let (shape, traits) = match node {
            Node::Set(set) => {
                self.node_count += set.cost() / 64;
                self.emit(Instruction::Set(Arc::clone(set)));
                plain
            }
            Node::Anchor(anchor) => {
                self.emit(Instruction::Anchor(*anchor));
                plain
            }
            Node::Lookaround { is_ahead, is_negated, node } => {
                self.emit(Instruction::Lookaround {
                    is_ahead: *is_ahead,
                    is_negated: *is_negated,
                    end: 0,
                });
                self.compile(node)?;
                self.link(start);
                plain
            }
            Node::Group(index, node) => {
                let inner = self.compile(node)?;
                let traits = Traits { has_groups: true, ..inner.traits };
                (Shape::Group(*index, Box::new(inner)), traits)
            }
            Node::Sequence(nodes) => self.sequence(nodes)?,
            Node::Alternatives(nodes) => self.alternatives(nodes)?,
            Node::Repeat { max: Some(0), .. } => plain,
            Node::Repeat { min, max, preference, node } => {
                self.repetition(node, *min, *max, *preference)?
            }
        };
        Ok(Part {
            code: start..self.here(),
            shape: if traits.has_groups { shape } else { Shape::Opaque },
            traits,
        })
    }

    fn sequence(&mut self, nodes: &[Node]) -> Result<(Shape, Traits)> {
        let (mut parts, mut traits) = (Vec::<Part>::new(), Traits::default());
        // Neighbours without groups and with one preference choose their length together, but a
        // part that has ended such a run does not begin the next.
        let mut is_in_run = false;
        for node in nodes {
            let part = self.compile(node)?;
            traits = traits.then(part.traits);
            match parts.last_mut().filter(|_| is_in_run) {
                Some(run) if run.traits.then(part.traits).is_plain() => {
                    (run.code.end, run.traits) = (part.code.end, run.traits.then(part.traits));
                }
                _ => {
                    is_in_run = !is_in_run && part.traits.is_plain();
                    parts.push(part);
                }
            }
        }
        Ok((Shape::Sequence(parts), traits))
    }

    fn alternatives(&mut self, nodes: &[Node]) -> Result<(Shape, Traits)> {
        let (mut parts, mut exits) = (Vec::new(), Vec::new());
        for (node, number) in nodes.iter().zip(1..) {
            let fork = (number < nodes.len()).then(|| self.emit(Instruction::Fork(0)));
            parts.push(self.compile(node)?);
            if let Some(fork) = fork {
                exits.push(self.emit(Instruction::Jump(0)));
                self.link(fork);
            }
        }
        exits.into_iter().for_each(|exit| self.link(exit));
        let traits =
            parts.iter().fold(Traits::preferring(Some(Preference::Longest)), |traits, part| {
                traits.then(part.traits)
            });
        Ok((Shape::Alternatives(parts), traits))
    }

    fn repetition(
        &mut self,
        node: &Node,
        min: u32,
        max: Option<u32>,
        preference: Option<Preference>,
    ) -> Result<(Shape, Traits)> {
        let start = self.here();
        if min == 0 {
            let Some(body) = self.optional_copies(node, max)? else {
                return Ok((Shape::Opaque, Traits::default()));
            };
            let traits = Traits::preferring(preference).then(body.traits);
            return Ok((Shape::Iteration { body: Box::new(body), max }, traits));
        }
        // `x{m,n}` is `x{m-1,n-1}` without its groups, followed by `x`.
        for _ in 1..min {
            self.compile(node)?;
        }
        self.optional_copies(node, max.map(|max| max - min))?;
        let (code, last) = (start..self.here(), self.compile(node)?);
        let traits = Traits::preferring(preference).then(last.traits);
        let earlier =
            Part { code, shape: Shape::Opaque, traits: Traits::preferring(traits.preference) };
        Ok((Shape::Sequence(vec![earlier, last]), traits))
    }

    /// Compiles `x{0,max}`, and returns one of the copies of `x`.
    fn optional_copies(&mut self, node: &Node, max: Option<u32>) -> Result<Option<Part>> {
        let (start, mut forks, mut body) = (self.here(), Vec::new(), None);
        for _ in 0..max.unwrap_or(1) {
            forks.push(self.emit(Instruction::Fork(0)));
            body = Some(self.compile(node)?);
        }
        if max.is_none() {
            self.emit(Instruction::Jump(start));
        }
        forks.into_iter().for_each(|fork| self.link(fork));
        Ok(body)
    }
}
