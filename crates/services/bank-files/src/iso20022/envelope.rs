//! Envelopes: finds the messages of a file, whatever a network or a vendor has wrapped them in.

use crate::xml::Element;
use crate::{Fault, Problem, excerpt};

/// The kinds of message that a reader takes.
pub(super) struct MessageTypes {
    /// Their description, for errors.
    pub expected: &'static str,
    /// The name of each top element, with the identifier of its message.
    pub roots: &'static [(&'static str, &'static str)],
}

/// A message in a file.
pub(super) struct Message<'a> {
    /// The business application header that precedes it.
    pub header: Option<&'a Element>,
    /// The identifier, such as `pacs.008`.
    pub identifier: &'static str,
    /// The element inside `Document`.
    pub body: &'a Element,
}

/// Returns the messages in a file, of which there is at least one. A message of another type is
/// refused rather than skipped: it could be a return or a cancellation, or quote a payment.
pub(super) fn messages<'a>(
    file: &'a Element,
    types: &MessageTypes,
) -> Result<Vec<Message<'a>>, Problem> {
    let (mut found, mut header) = (Vec::new(), None);
    search(file, types, &mut header, &mut found)?;
    if found.is_empty() {
        let top = file.children.first().map_or("nothing", |top| &top.name);
        return Err(types.mismatch(top, file));
    }
    header.map_or(Ok(found), |unused| Err(Fault::LoneHeader.at(unused.line)))
}

impl MessageTypes {
    fn mismatch(&self, found: &str, element: &Element) -> Problem {
        Fault::MessageType { expected: self.expected, found: excerpt(found) }.at(element.line)
    }
}

/// Returns the message definition that an element's namespace names, such as `pacs.008.001.08`.
pub(super) fn definition(element: &Element) -> Option<&str> {
    let is_definition = |part: &&str| part.split('.').map(str::len).take(3).eq([4, 3, 3]);
    element.namespace.as_deref()?.rsplit([':', '$', '/']).find(is_definition)
}

fn search<'a>(
    parent: &'a Element,
    types: &MessageTypes,
    header: &mut Option<&'a Element>,
    found: &mut Vec<Message<'a>>,
) -> Result<(), Problem> {
    for child in &parent.children {
        let root = types.roots.iter().find(|(name, _)| **name == *child.name);
        match (root, &*child.name) {
            (Some(&(_, identifier)), _) => {
                if let Some(other) = definition(child).filter(|it| !it.starts_with(identifier)) {
                    return Err(types.mismatch(other, child));
                }
                found.push(Message { header: header.take(), identifier, body: child });
            }
            (None, "AppHdr") => {
                if let Some(unused) = header.replace(child) {
                    return Err(Fault::LoneHeader.at(unused.line));
                }
            }
            (None, name)
                if name == "GrpHdr" || (&*parent.name == "Document" && name != "Document") =>
            {
                let name = if name == "GrpHdr" { &parent.name } else { name };
                let definition = definition(child).map(|it| format!(" ({it})")).unwrap_or_default();
                return Err(types.mismatch(&format!("{name}{definition}"), child));
            }
            (None, _) if child.text().is_ok_and(|text| text.contains("GrpHdr>")) => {
                return Err(types.mismatch("a message that is escaped as text", child));
            }
            (None, _) => search(child, types, header, found)?,
        }
    }
    Ok(())
}
