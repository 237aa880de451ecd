//! A subset of PostgreSQL's regular expressions (section 9.7.3 of its manual).
//!
//! It is implemented here so that neither results nor work can change with a library upgrade.
//! Matching tracks the set of positions that each part can reach, so it never backtracks.

use super::text::cases;
use super::{ILL_TYPED, WorkBudget};
use kanjo_types::outcome::ResultCode;
use std::collections::BTreeSet;

/// Maximum nesting of groups.
const GROUP_DEPTH_MAX: usize = 16;
/// The price of parsing a byte of the pattern, and of trying a part at one position.
const STEP: usize = 4;

type Positions = BTreeSet<usize>;
type Class = fn(&char) -> bool;

enum Member {
    Range(char, char),
    /// A class that is known only for ASCII, because the rest depends on the locale.
    Class(Class),
}

enum Node {
    Start,
    End,
    Set {
        is_negated: bool,
        members: Vec<Member>,
    },
    /// Alternative sequences.
    Group(Vec<Vec<Node>>),
    Repeat {
        node: Box<Node>,
        min: usize,
        max: usize,
    },
}

fn class(name: &str) -> Option<Member> {
    Some(match name {
        "digit" => Member::Range('0', '9'),
        "alpha" => Member::Class(char::is_ascii_alphabetic),
        "alnum" => Member::Class(char::is_ascii_alphanumeric),
        "lower" => Member::Class(char::is_ascii_lowercase),
        "upper" => Member::Class(char::is_ascii_uppercase),
        "xdigit" => Member::Class(char::is_ascii_hexdigit),
        "space" => Member::Class(|character| matches!(character, ' ' | '\t'..='\r')),
        "word" => Member::Class(|character| character.is_ascii_alphanumeric() || *character == '_'),
        _ => return None,
    })
}

/// The unread part of a pattern. Its methods return `None` for anything outside the subset.
struct Parser<'a>(&'a str);

impl Parser<'_> {
    fn take(&mut self, prefix: &str) -> bool {
        self.0.strip_prefix(prefix).inspect(|rest| self.0 = rest).is_some()
    }

    fn next(&mut self) -> Option<char> {
        let mut characters = self.0.chars();
        let next = characters.next();
        self.0 = characters.as_str();
        next
    }

    fn group(&mut self, depth: usize) -> Option<Node> {
        let mut alternatives = vec![Vec::new()];
        while !self.0.is_empty() && !self.0.starts_with(')') {
            if self.take("|") {
                alternatives.push(Vec::new());
            } else {
                let atom = self.atom(depth)?;
                alternatives.last_mut()?.push(self.quantified(atom)?);
            }
        }
        Some(Node::Group(alternatives))
    }

    fn atom(&mut self, depth: usize) -> Option<Node> {
        let set = |is_negated, member| Some(Node::Set { is_negated, members: vec![member] });
        match self.next()? {
            '^' => Some(Node::Start),
            '$' => Some(Node::End),
            '.' => set(false, Member::Range('\0', char::MAX)),
            '(' if depth < GROUP_DEPTH_MAX => {
                self.take("?:");
                self.group(depth + 1).filter(|_| self.take(")"))
            }
            '[' => self.bracket(),
            '\\' => self.next().and_then(|letter| match letter {
                'D' | 'S' | 'W' => set(true, escaped(letter.to_ascii_lowercase())?),
                _ => set(false, escaped(letter)?),
            }),
            '(' | '*' | '+' | '?' | '{' => None,
            character => set(false, Member::Range(character, character)),
        }
    }

    fn quantified(&mut self, node: Node) -> Option<Node> {
        let bound = |text: &str| {
            text.parse::<u8>().ok().filter(|_| !text.starts_with('+')).map(usize::from)
        };
        let (min, max) = match () {
            () if self.take("*") => (0, usize::MAX),
            () if self.take("+") => (1, usize::MAX),
            () if self.take("?") => (0, 1),
            () if self.take("{") => {
                let bounds;
                (bounds, self.0) = self.0.split_once('}')?;
                let (min, max) = bounds.split_once(',').unwrap_or((bounds, bounds));
                (bound(min)?, if max.is_empty() { usize::MAX } else { bound(max)? })
            }
            () => return Some(node),
        };
        // Whether a quantifier is greedy does not affect whether there is a match.
        self.take("?");
        let is_valid = min <= max && !matches!(node, Node::Start | Node::End);
        is_valid.then(|| Node::Repeat { node: Box::new(node), min, max })
    }

    fn bracket(&mut self) -> Option<Node> {
        let is_negated = self.take("^");
        let mut members = Vec::new();
        while members.is_empty() || !self.take("]") {
            let is_inner =
                !members.is_empty() && self.0.starts_with('-') && !self.0.starts_with("-]");
            let first = self.member().filter(|_| !is_inner)?;
            members.push(match (!self.0.starts_with("-]") && self.take("-"), first) {
                (false, first) => first,
                (true, first) => match (first, self.member()?) {
                    (Member::Range(from, a), Member::Range(b, to))
                        if from == a && b == to && from <= to =>
                    {
                        Member::Range(from, to)
                    }
                    _ => return None,
                },
            });
        }
        Some(Node::Set { is_negated, members })
    }

    fn member(&mut self) -> Option<Member> {
        if self.take("[:") {
            let name;
            (name, self.0) = self.0.split_once(":]")?;
            return class(name);
        }
        match self.next()? {
            '[' if self.0.starts_with(['.', '=']) => None,
            '\\' => escaped(self.next()?),
            character => Some(Member::Range(character, character)),
        }
    }
}

fn escaped(letter: char) -> Option<Member> {
    let character = match letter {
        'd' => return class("digit"),
        's' => return class("space"),
        'w' => return class("word"),
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        _ => Some(letter).filter(|letter| letter.is_ascii() && !letter.is_ascii_alphanumeric())?,
    };
    Some(Member::Range(character, character))
}

fn parse(pattern: &str) -> Option<Node> {
    let mut parser = Parser(pattern);
    parser.group(0).filter(|_| parser.0.is_empty())
}

/// Returns whether [`kanjo_types::expression::Step::Matches`] accepts a pattern.
#[must_use]
pub fn is_supported_pattern(pattern: &str) -> bool {
    parse(pattern).is_some()
}

struct Matcher<'a> {
    text: Vec<char>,
    ignore_case: bool,
    work: &'a WorkBudget,
}

impl Matcher<'_> {
    fn contains(&self, members: &[Member], character: char) -> Result<bool, ResultCode> {
        self.work.charge(members.len())?;
        let (lower, upper) =
            if self.ignore_case { cases(character)? } else { (character, character) };
        let mut result = Ok(false);
        for member in members {
            match member {
                Member::Range(from, to)
                    if [lower, upper].iter().any(|case| (from..=to).contains(&case)) =>
                {
                    return Ok(true);
                }
                Member::Class(class) if class(&lower) || class(&upper) => return Ok(true),
                Member::Class(_) if !character.is_ascii() => {
                    result = Err(ResultCode::NotComputable)
                }
                _ => {}
            }
        }
        result
    }

    /// Returns the positions at which a match of `node` can end, given those at which it can start.
    fn advance(&self, node: &Node, mut from: Positions) -> Result<Positions, ResultCode> {
        self.work.charge(STEP * (1 + from.len()))?;
        let mut reached = Positions::new();
        match node {
            Node::Start => reached.extend(from.get(&0)),
            Node::End => reached.extend(from.get(&self.text.len())),
            Node::Set { is_negated, members } => {
                for (at, character) in
                    from.into_iter().filter_map(|at| Some((at, *self.text.get(at)?)))
                {
                    reached.extend(
                        (self.contains(members, character)? != *is_negated).then_some(at + 1),
                    );
                }
            }
            Node::Group(alternatives) => {
                for sequence in alternatives {
                    self.work.charge(STEP * (1 + from.len()))?;
                    reached.extend(
                        sequence
                            .iter()
                            .try_fold(from.clone(), |from, node| self.advance(node, from))?,
                    );
                }
            }
            Node::Repeat { node, min, max } => {
                from = (0..*min).try_fold(from, |from, _| self.advance(node, from))?;
                // A position that was reached with fewer repetitions need not be followed again.
                for count in *min..=*max {
                    from.retain(|at| reached.insert(*at));
                    if from.is_empty() || count == *max {
                        break;
                    }
                    from = self.advance(node, from)?;
                }
            }
        }
        Ok(reached)
    }
}

/// Returns whether the pattern matches any part of the text.
pub(super) fn matches(
    text: &str,
    pattern: &str,
    ignore_case: bool,
    work: &WorkBudget,
) -> Result<bool, ResultCode> {
    work.charge(STEP * (pattern.len() + text.len()))?;
    if ignore_case {
        pattern.chars().try_for_each(|character| cases(character).map(drop))?;
    }
    let node = parse(pattern).ok_or(ILL_TYPED)?;
    let matcher = Matcher { text: text.chars().collect(), ignore_case, work };
    Ok(!matcher.advance(&node, (0..=matcher.text.len()).collect())?.is_empty())
}
