//! Parses a regular expression (sections 9.7.3.1 to 9.7.3.4 of the PostgreSQL manual).

use super::{Options, invalid, too_complex, unsupported};
use crate::Result;
use crate::text::characters::{self, is_space, to_lower, to_upper};
use std::sync::Arc;

/// How deeply parentheses may be nested.
const NESTING_MAX: usize = 50;
/// The greatest number in a bound such as `{2,5}`.
const BOUND_MAX: u32 = 255;
/// How many characters the ranges of a case-insensitive pattern may have in all.
const FOLDED_CHARACTERS_MAX: usize = 100_000;

/// A parsed expression, and the number of its capturing groups.
pub(super) struct Syntax {
    pub(super) root: Node,
    pub(super) group_count: usize,
}

pub(super) enum Node {
    Set(Arc<Set>),
    Anchor(Anchor),
    Lookaround {
        is_ahead: bool,
        is_negated: bool,
        node: Box<Node>,
    },
    /// A capturing group, numbered from 0.
    Group(usize, Box<Node>),
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
    /// A quantified atom. `{m}` has no preference of its own.
    Repeat {
        min: u32,
        max: Option<u32>,
        preference: Option<Preference>,
        node: Box<Node>,
    },
}

/// Which of several possible matches an expression takes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Preference {
    Longest,
    Shortest,
}

#[derive(Clone, Copy)]
pub(super) enum Anchor {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
    WordStart,
    WordEnd,
    WordBoundary,
    NoWordBoundary,
}

/// A set of characters.
#[derive(Default)]
pub(super) struct Set {
    ranges: Vec<(char, char)>,
    classes: Vec<Class>,
    is_negated: bool,
}

/// A character class, and the answer of its test for the members.
type Class = (fn(char) -> bool, bool);

impl Set {
    /// Returns the number of tests that `contains` may make.
    pub(super) fn cost(&self) -> usize {
        self.ranges.len() + self.classes.len()
    }

    pub(super) fn contains(&self, character: char) -> bool {
        let is_listed =
            self.ranges.iter().any(|(first, last)| (*first..=*last).contains(&character))
                || self.classes.iter().any(|(test, wanted)| test(character) == *wanted);
        is_listed != self.is_negated
    }
}

/// What an escape, or an item of a bracket expression, stands for.
enum Item {
    Character(char),
    Class(Class),
    Anchor(Anchor),
}

pub(super) fn parse(pattern: &str, options: Options) -> Result<Syntax> {
    let mut parser = Parser {
        rest: pattern,
        options,
        group_count: 0,
        depth: 0,
        is_in_lookaround: false,
        folded: 0,
    };
    parser.prefixes()?;
    if parser.options.is_literal {
        let characters =
            parser.rest.chars().map(|character| parser.node(Item::Character(character)));
        return Ok(Syntax { root: Node::Sequence(characters.collect()), group_count: 0 });
    }
    let root = parser.alternatives()?;
    if parser.rest.is_empty() {
        Ok(Syntax { root, group_count: parser.group_count })
    } else {
        Err(invalid(UNBALANCED))
    }
}

const UNBALANCED: &str = "parentheses () not balanced";
const BAD_QUANTIFIER: &str = "quantifier operand invalid";
const BAD_ESCAPE: &str = "invalid escape \\ sequence";
const BAD_RANGE: &str = "invalid character range";
const OPEN_BRACKET: &str = "brackets [] not balanced";

struct Parser<'a> {
    rest: &'a str,
    options: Options,
    group_count: usize,
    depth: usize,
    /// Parentheses do not capture there.
    is_in_lookaround: bool,
    /// The number of characters in the ranges whose case has been folded.
    folded: usize,
}

impl Parser<'_> {
    fn accept(&mut self, token: &str) -> bool {
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn next_character(&mut self) -> Option<char> {
        let mut characters = self.rest.chars();
        characters.next().inspect(|_| self.rest = characters.as_str())
    }

    /// Reads a number of up to `digits_max` digits, and returns it with the number of its digits.
    fn number(&mut self, radix: u32, digits_max: usize) -> Option<(u32, usize)> {
        let length =
            self.rest.chars().take(digits_max).take_while(|digit| digit.is_digit(radix)).count();
        let digits;
        (digits, self.rest) = self.rest.split_at(length);
        (length > 0).then(|| (u32::from_str_radix(digits, radix).unwrap_or(u32::MAX), length))
    }

    /// Reads a director, such as `***=`, and embedded options, such as `(?i)`.
    fn prefixes(&mut self) -> Result<()> {
        if self.options.is_literal || self.accept("***=") {
            self.options.is_literal = true;
            return Ok(());
        }
        self.accept("***:");
        if let Some(letters) =
            self.rest.strip_prefix("(?").filter(|rest| rest.starts_with(char::is_alphabetic))
        {
            let bad_option = || invalid("invalid embedded option");
            let (letters, rest) = letters.split_once(')').ok_or_else(bad_option)?;
            for letter in letters.chars() {
                self.options.set(letter)?.then_some(()).ok_or_else(bad_option)?;
            }
            self.rest = rest;
        }
        Ok(())
    }

    /// Skips comments, and white space if the syntax is expanded.
    fn skip_ignored(&mut self) {
        let is_expanded = self.options.is_expanded;
        loop {
            self.rest =
                self.rest.trim_start_matches(|character| is_expanded && is_space(character));
            let end = match self.rest.as_bytes() {
                [b'#', ..] if is_expanded => '\n',
                [b'(', b'?', b'#', ..] => ')',
                _ => return,
            };
            self.rest = self.rest.split_once(end).map_or("", |(_, rest)| rest);
        }
    }

    fn alternatives(&mut self) -> Result<Node> {
        let first = self.sequence()?;
        if !self.rest.starts_with('|') {
            return Ok(first);
        }
        let mut branches = vec![first];
        while self.accept("|") {
            branches.push(self.sequence()?);
        }
        Ok(Node::Alternatives(branches))
    }

    fn sequence(&mut self) -> Result<Node> {
        let mut nodes = Vec::new();
        self.skip_ignored();
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            let atom = self.atom()?;
            self.skip_ignored();
            nodes.push(if matches!(atom, Node::Anchor(_) | Node::Lookaround { .. }) {
                atom
            } else {
                self.quantified(atom)?
            });
            self.skip_ignored();
        }
        Ok(Node::Sequence(nodes))
    }

    /// A brace that no digit follows is an ordinary character.
    fn is_at_bound(&self) -> bool {
        self.rest
            .strip_prefix('{')
            .is_some_and(|rest| rest.starts_with(|digit: char| digit.is_ascii_digit()))
    }

    fn quantified(&mut self, atom: Node) -> Result<Node> {
        let (min, max, has_preference) = match () {
            () if self.accept("*") => (0, None, true),
            () if self.accept("+") => (1, None, true),
            () if self.accept("?") => (0, Some(1), true),
            () if self.is_at_bound() => self.bound()?,
            () => return Ok(atom),
        };
        let preference = if self.accept("?") { Preference::Shortest } else { Preference::Longest };
        Ok(Node::Repeat {
            min,
            max,
            preference: has_preference.then_some(preference),
            node: Box::new(atom),
        })
    }

    /// Reads `{m}`, `{m,}` or `{m,n}`, and also returns whether it has a comma.
    fn bound(&mut self) -> Result<(u32, Option<u32>, bool)> {
        self.accept("{");
        let min = self.number(10, usize::MAX).map_or(0, |(min, _)| min);
        let has_comma = self.accept(",");
        let max =
            if has_comma { self.number(10, usize::MAX).map(|(max, _)| max) } else { Some(min) };
        match self.accept("}") && (min..=BOUND_MAX).contains(&max.unwrap_or(min)) {
            true => Ok((min, max, has_comma)),
            false => Err(invalid("invalid repetition count(s)")),
        }
    }

    fn atom(&mut self) -> Result<Node> {
        if self.is_at_bound() {
            return Err(invalid(BAD_QUANTIFIER));
        }
        let by_line = self.options.anchors_at_newline;
        let item = match self.next_character() {
            None | Some('*' | '+' | '?') => return Err(invalid(BAD_QUANTIFIER)),
            Some('(') => return self.parenthesized(),
            Some('[') if self.accept("[:<:]]") => Item::Anchor(Anchor::WordStart),
            Some('[') if self.accept("[:>:]]") => Item::Anchor(Anchor::WordEnd),
            Some('[') => return self.bracket_expression(),
            Some('.') => return Ok(Node::Set(Arc::new(self.new_set(true)))),
            Some('^') => Item::Anchor(if by_line { Anchor::LineStart } else { Anchor::TextStart }),
            Some('$') => Item::Anchor(if by_line { Anchor::LineEnd } else { Anchor::TextEnd }),
            Some('\\') => self.escape()?,
            Some(character) => Item::Character(character),
        };
        Ok(self.node(item))
    }

    fn parenthesized(&mut self) -> Result<Node> {
        let kinds =
            [("?=", true, false), ("?!", true, true), ("?<=", false, false), ("?<!", false, true)];
        let lookaround = kinds.into_iter().find(|(token, ..)| self.accept(token));
        let captures = lookaround.is_none() && !self.accept("?:") && !self.is_in_lookaround;
        let (group, outer) = (self.group_count, (self.depth, self.is_in_lookaround));
        self.group_count += usize::from(captures);
        self.is_in_lookaround |= lookaround.is_some();
        self.depth += 1;
        if self.depth > NESTING_MAX {
            return Err(too_complex());
        }
        let node = self.alternatives()?;
        (self.depth, self.is_in_lookaround) = outer;
        match lookaround {
            _ if !self.accept(")") => Err(invalid(UNBALANCED)),
            Some((_, is_ahead, is_negated)) => {
                Ok(Node::Lookaround { is_ahead, is_negated, node: Box::new(node) })
            }
            None if captures => Ok(Node::Group(group, Box::new(node))),
            None => Ok(node),
        }
    }

    fn escape(&mut self) -> Result<Item> {
        let start = self.rest;
        let letter = self.next_character().ok_or_else(|| invalid(BAD_ESCAPE))?;
        let class = |test: fn(char) -> bool| Ok(Item::Class((test, letter.is_ascii_lowercase())));
        let code_point = match letter {
            'd' | 'D' => return class(|character| character.is_ascii_digit()),
            's' | 'S' => return class(is_space),
            'w' | 'W' => return class(characters::is_word),
            'A' => return Ok(Item::Anchor(Anchor::TextStart)),
            'Z' => return Ok(Item::Anchor(Anchor::TextEnd)),
            'm' => return Ok(Item::Anchor(Anchor::WordStart)),
            'M' => return Ok(Item::Anchor(Anchor::WordEnd)),
            'y' => return Ok(Item::Anchor(Anchor::WordBoundary)),
            'Y' => return Ok(Item::Anchor(Anchor::NoWordBoundary)),
            '1'..='9' => return Err(unsupported("back references")),
            'a' => Some(0x07),
            'b' => Some(0x08),
            'B' => Some(0x5c),
            'e' => Some(0x1b),
            'f' => Some(0x0c),
            'n' => Some(0x0a),
            'r' => Some(0x0d),
            't' => Some(0x09),
            'v' => Some(0x0b),
            'c' => self.next_character().map(|character| u32::from(character) & 0x1f),
            'u' => self.number(16, 4).filter(|(_, digits)| *digits == 4).map(|(number, _)| number),
            'U' => self.number(16, 8).filter(|(_, digits)| *digits == 8).map(|(number, _)| number),
            'x' => self.number(16, 255).map(|(number, _)| number),
            '0' => {
                self.rest = start;
                self.number(8, 3).map(|(number, _)| number)
            }
            _ if letter.is_ascii_alphabetic() => None,
            _ => Some(letter.into()),
        };
        let character = char::from_u32(code_point.ok_or_else(|| invalid(BAD_ESCAPE))?);
        character.map(Item::Character).ok_or_else(|| unsupported("escapes that are not characters"))
    }

    fn bracket_expression(&mut self) -> Result<Node> {
        let is_negated = self.accept("^");
        let (mut set, mut is_first) = (self.new_set(is_negated), true);
        while std::mem::take(&mut is_first) || !self.accept("]") {
            let item = self.bracket_item()?;
            if !self.is_at_range() {
                self.add(&mut set, item).map_err(|_| invalid(BAD_ESCAPE))?;
                continue;
            }
            self.accept("-");
            match (item, self.bracket_item()?) {
                (Item::Character(first), Item::Character(last))
                    if first <= last && !self.is_at_range() =>
                {
                    self.add_range(&mut set, first, last)?;
                }
                _ => return Err(invalid(BAD_RANGE)),
            }
        }
        Ok(Node::Set(Arc::new(set)))
    }

    fn is_at_range(&self) -> bool {
        self.rest.starts_with('-') && !self.rest.starts_with("-]")
    }

    fn bracket_item(&mut self) -> Result<Item> {
        match self.next_character().ok_or_else(|| invalid(OPEN_BRACKET))? {
            '\\' => self.escape(),
            '[' if self.accept(":") => {
                let (name, rest) =
                    self.rest.split_once(":]").ok_or_else(|| invalid(OPEN_BRACKET))?;
                self.rest = rest;
                let name = if self.options.ignores_case && matches!(name, "lower" | "upper") {
                    "alpha"
                } else {
                    name
                };
                characters::class(name)
                    .map(|test| Item::Class((test, true)))
                    .ok_or_else(|| invalid("invalid character class"))
            }
            '[' if self.rest.starts_with(['.', '=']) => {
                Err(unsupported("collating elements and equivalence classes"))
            }
            character => Ok(Item::Character(character)),
        }
    }

    fn new_set(&self, is_negated: bool) -> Set {
        let newline = (is_negated && self.options.stops_at_newline).then_some(('\n', '\n'));
        Set { ranges: newline.into_iter().collect(), classes: Vec::new(), is_negated }
    }

    fn node(&self, item: Item) -> Node {
        let mut set = Set::default();
        self.add(&mut set, item).map_or_else(Node::Anchor, |()| Node::Set(Arc::new(set)))
    }

    /// Adds an item to a set, or gives it back if it is an anchor.
    fn add(&self, set: &mut Set, item: Item) -> Result<(), Anchor> {
        match item {
            Item::Character(c) if self.options.ignores_case => {
                set.ranges.extend([to_lower(c), to_upper(c)].map(|c| (c, c)))
            }
            Item::Character(character) => set.ranges.push((character, character)),
            Item::Class(class) => set.classes.push(class),
            Item::Anchor(anchor) => return Err(anchor),
        }
        Ok(())
    }

    fn add_range(&mut self, set: &mut Set, first: char, last: char) -> Result<()> {
        set.ranges.push((first, last));
        if self.options.ignores_case {
            self.folded += (first..=last).count();
            if self.folded > FOLDED_CHARACTERS_MAX {
                return Err(too_complex());
            }
            let others =
                (first..=last).flat_map(|character| [to_lower(character), to_upper(character)]);
            set.ranges.extend(
                others.filter(|other| !(first..=last).contains(other)).map(|other| (other, other)),
            );
        }
        Ok(())
    }
}
