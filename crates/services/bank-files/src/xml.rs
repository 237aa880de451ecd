//! XML element trees: a bounded parser that keeps line numbers, and a builder for output.

use crate::order::TAG_DETAILS;
use crate::{Fault, Problem, excerpt};
use kanjo_runtime::text::LineCounter;
use kanjo_types::Hash;
use kanjo_types::hash::digest_of;
use quick_xml::NsReader;
use quick_xml::escape::{escape, resolve_xml_entity};
use quick_xml::events::{BytesRef, BytesStart, Event};
use quick_xml::name::ResolveResult;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Maximum nesting, which also bounds every recursion over a tree.
const DEPTH_MAX: usize = 64;
/// Maximum number of elements, which bounds a tree to a few hundred megabytes.
const ELEMENTS_MAX: usize = 1_500_000;
/// A file may have this many elements, and one more for every [`BYTES_PER_ELEMENT`] bytes. Messages
/// have over 20 bytes for each; an empty element has 4, and takes over 100 in memory.
const ELEMENTS_ALLOWED: usize = 10_000;
const BYTES_PER_ELEMENT: usize = 16;
/// Maximum size of a start tag, in bytes.
const TAG_BYTES_MAX: usize = 4_096;

/// A parsed element.
#[derive(Debug, Default)]
pub(crate) struct Element {
    /// The name without its prefix.
    pub name: Box<str>,
    /// The namespace. A message that was cut out of its envelope may have lost it.
    pub namespace: Option<Rc<str>>,
    /// The attribute `Ccy`, the only one that payment messages use.
    pub currency: Option<Box<str>>,
    pub line: usize,
    pub children: Vec<Element>,
    text: String,
}

fn malformed(why: impl ToString) -> Fault {
    Fault::Syntax("XML", why.to_string().chars().filter(|it| !it.is_control()).take(200).collect())
}

/// Parses a file into an unnamed element that holds its top-level elements. There can be several,
/// since a business application header often precedes its document without an envelope.
pub(crate) fn parse(text: &str) -> Result<Element, Problem> {
    let (mut reader, mut lines) = (NsReader::from_str(text), LineCounter::new(text));
    reader.config_mut().expand_empty_elements = true;
    let mut current = Element { line: 1, ..Element::default() };
    let (mut parents, mut namespaces, mut count) = (Vec::new(), BTreeSet::new(), 0);
    let elements_max = ELEMENTS_MAX.min(ELEMENTS_ALLOWED + text.len() / BYTES_PER_ELEMENT);
    loop {
        let line = lines.line(usize::try_from(reader.buffer_position()).unwrap_or(usize::MAX));
        let (namespace, event) =
            reader.read_resolved_event().map_err(|why| malformed(why).at(line))?;
        match event {
            Event::Start(_) if parents.len() == DEPTH_MAX => {
                return Err(malformed(format!("more than {DEPTH_MAX} levels of elements")).at(line));
            }
            Event::Start(_) if count == elements_max => {
                return Err(Fault::Limit(elements_max, "elements").at(line));
            }
            Event::Start(tag) => {
                count += 1;
                let namespace = intern(&mut namespaces, &namespace);
                let element = Element::open(&tag, namespace, line).map_err(|why| why.at(line))?;
                parents.push(std::mem::replace(&mut current, element));
            }
            Event::End(_) => {
                let parent = parents.pop().ok_or_else(|| malformed("a stray end tag").at(line))?;
                let mut child = std::mem::replace(&mut current, parent);
                child.children.shrink_to_fit();
                current.children.push(child);
            }
            Event::Text(text) => current.push_text(&text),
            Event::CData(text) => current.push_text(&text),
            Event::GeneralRef(name) => {
                current.push_text(&resolve(&name).map_err(|why| why.at(line))?)
            }
            Event::DocType(_) => return Err(Fault::DocumentType.at(line)),
            Event::Eof if !parents.is_empty() => {
                let why = format!("the file ends inside {}", excerpt(&current.name));
                return Err(malformed(why).at(line));
            }
            // Such text could be payments in another format, which would be dropped.
            Event::Eof if !current.text.is_empty() => {
                return Err(malformed("there is text outside the elements").at(line));
            }
            Event::Eof => return Ok(current),
            _ => {}
        }
    }
}

fn intern(known: &mut BTreeSet<Rc<str>>, namespace: &ResolveResult<'_>) -> Option<Rc<str>> {
    let ResolveResult::Bound(namespace) = namespace else { return None };
    let name = namespace.into_inner();
    if !known.contains(name) {
        known.insert(name.into());
    }
    known.get(name).cloned()
}

/// Resolves a character reference or one of the five predefined entities.
fn resolve(name: &BytesRef<'_>) -> Result<String, Fault> {
    let letter = name.resolve_char_ref().map_err(malformed)?.map(String::from);
    let text = letter.or_else(|| resolve_xml_entity(name).map(str::to_owned));
    text.ok_or_else(|| malformed(format!("the entity &{}; is unknown", excerpt(name))))
}

impl Element {
    fn open(tag: &BytesStart<'_>, namespace: Option<Rc<str>>, line: usize) -> Result<Self, Fault> {
        if tag.len() > TAG_BYTES_MAX {
            return Err(malformed(format!("a tag has more than {TAG_BYTES_MAX} bytes")));
        }
        let mut currency = None;
        for attribute in tag.attributes() {
            let attribute = attribute.map_err(malformed)?;
            if attribute.key.into_inner() == "Ccy" {
                currency = Some(attribute.value.trim().into());
            }
        }
        let name = tag.local_name().into_inner().into();
        Ok(Self { name, namespace, currency, line, ..Self::default() })
    }

    fn push_text(&mut self, text: &str) {
        self.text.push_str(if self.text.is_empty() { text.trim_start() } else { text });
    }

    /// Returns the text without surrounding white space, which must not be mixed with elements.
    pub(crate) fn text(&self) -> Result<&str, Problem> {
        match self.children.first() {
            None => Ok(self.text.trim_end()),
            Some(child) => Err(Fault::value(&self.name, &child.name, "text").at(child.line)),
        }
    }

    /// Returns a digest of the content, without the children that are named in `except`. It does
    /// not depend on the encoding, the indentation or the namespaces.
    pub(crate) fn digest(&self, except: &[&str]) -> Hash {
        let children = self.children.iter().filter(|child| !except.contains(&&*child.name));
        let children: Vec<Hash> = children.map(|child| child.digest(&[])).collect();
        let own = (&*self.name, self.currency.as_deref(), self.text.trim_end());
        digest_of(TAG_DETAILS, &(own, children))
    }

    /// Parses the text. `expected` describes its form.
    pub(crate) fn value<T>(
        &self,
        expected: &'static str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, Problem> {
        let text = self.text()?;
        parse(text).ok_or_else(|| Fault::value(&self.name, text, expected).at(self.line))
    }

    /// Returns the children with this name.
    pub(crate) fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| *child.name == *name)
    }

    /// Follows a path of names that are separated by `/`. It refuses a step that is repeated or in
    /// a foreign namespace, since another reader could then see another value.
    pub(crate) fn find(&self, path: &str) -> Result<Option<&Self>, Problem> {
        let mut parent = self;
        for name in path.split('/') {
            let mut children = parent.all(name);
            let Some(child) = children.next() else { return Ok(None) };
            if let Some(second) = children.next() {
                return Err(Fault::Repeated(name.to_owned()).at(second.line));
            }
            if let (Some(outer), Some(inner)) = (&parent.namespace, &child.namespace)
                && outer != inner
                // The bulk files of clearing houses put a message's top element in their own.
                && !inner.starts_with("urn:iso:std:iso:20022:")
            {
                let field = format!("the namespace of {name}");
                return Err(Fault::value(&field, inner, "that of the message").at(child.line));
            }
            parent = child;
        }
        Ok(Some(parent))
    }

    /// Like [`Self::find`], for an element that must exist.
    pub(crate) fn require(&self, path: &str) -> Result<&Self, Problem> {
        self.find(path)?.ok_or_else(|| Fault::Missing(path.to_owned()).at(self.line))
    }

    /// Returns the text at the first of the paths that has any.
    pub(crate) fn first_text(&self, paths: &[&str]) -> Result<Option<String>, Problem> {
        for path in paths {
            let text = self.find(path)?.map(Self::text).transpose()?;
            if let Some(text) = text.filter(|text| !text.is_empty()) {
                return Ok(Some(text.to_owned()));
            }
        }
        Ok(None)
    }

    /// Like [`Self::first_text`], for text that must exist.
    pub(crate) fn require_text(&self, paths: &[&str]) -> Result<String, Problem> {
        self.first_text(paths)?.ok_or_else(|| Fault::Missing(paths.join(" or ")).at(self.line))
    }
}

/// Returns whether a character can be written in a single-line XML field.
pub(crate) fn is_printable(letter: char) -> bool {
    !letter.is_control() && !matches!(letter, '\u{fffe}' | '\u{ffff}')
}

/// Well-formed markup: a sequence of elements, which may be empty.
#[derive(Debug, Default)]
pub(crate) struct Markup(String);

impl Markup {
    /// Nests the parts in the elements of a path of names that are separated by `/`.
    pub(crate) fn nest(path: &str, parts: impl IntoIterator<Item = Self>) -> Self {
        let inner = parts.into_iter().collect::<Self>().0;
        Self(path.rsplit('/').fold(inner, |inner, name| format!("<{name}>{inner}</{name}>")))
    }

    /// Nests at most `chars_max` characters of text, without those that XML cannot represent.
    /// Without any text there is no element, since the schemas allow no empty ones.
    pub(crate) fn text(path: &str, text: &str, chars_max: usize) -> Self {
        let text: String = text.chars().filter(|it| is_printable(*it)).take(chars_max).collect();
        if text.is_empty() { Self::default() } else { Self::value(path, text) }
    }

    /// Nests a code, number or date.
    pub(crate) fn value(path: &str, value: impl ToString) -> Self {
        Self::nest(path, [Self(escape(value.to_string()).into_owned())])
    }

    /// Returns an element with the attribute `Ccy`.
    pub(crate) fn amount(name: &str, currency: &str, number: &str) -> Self {
        Self(format!("<{name} Ccy=\"{}\">{}</{name}>", escape(currency), escape(number)))
    }

    /// Puts the markup on a line of its own.
    pub(crate) fn line(self) -> Self {
        Self(format!("\n{}", self.0))
    }

    /// Returns the ISO 20022 document of this message, such as a `pacs.009.001.08`.
    pub(crate) fn document(self, definition: &str) -> String {
        format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
             <Document xmlns=\"urn:iso:std:iso:20022:tech:xsd:{definition}\">\n{}\n</Document>\n",
            self.0
        )
    }
}

impl FromIterator<Self> for Markup {
    fn from_iter<I: IntoIterator<Item = Self>>(parts: I) -> Self {
        Self(parts.into_iter().map(|part| part.0).collect())
    }
}
