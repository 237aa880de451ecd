//! Structural backward-compatibility check of two OpenAPI documents.
//!
//! A break is reported as `PLACE: PROBLEM`. Within a component that both documents use, the place
//! starts at the component, so that a change is reported once for all operations.

use super::schema::{Shape, items, members, resolve, shapes};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::ptr;

const METHODS: [&str; 8] = ["delete", "get", "head", "options", "patch", "post", "put", "trace"];

/// The part that a user's program has in the API.
#[derive(Clone, Copy, PartialEq)]
pub enum Program {
    Client,
    Server,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Message {
    Request,
    Response,
}

/// The comparison of what a client expects with what a server offers.
struct Comparison<'a> {
    client: &'a Value,
    server: &'a Value,
    program: Program,
    /// The addresses of the schemas that were compared. A schema can be recursive.
    visited: BTreeSet<([Vec<*const Value>; 2], Message)>,
    breaks: BTreeSet<String>,
}

/// Returns what breaks a program that was written for `old`, if its peer follows `new`.
pub fn breaks(old: &Value, new: &Value, program: Program) -> BTreeSet<String> {
    let (client, server) = if program == Program::Client { (old, new) } else { (new, old) };
    let (visited, breaks) = (BTreeSet::new(), BTreeSet::new());
    let mut comparison = Comparison { client, server, program, visited, breaks };
    for (path, item) in members(&client["paths"]) {
        for method in METHODS.into_iter().filter(|method| item[*method].is_object()) {
            comparison.operation(path, method);
        }
    }
    for (status, codes) in members(&client["x-problem-codes"]) {
        let offered = &server["x-problem-codes"][status];
        for code in items(codes).filter(|code| !items(offered).any(|it| it == *code)) {
            comparison.report_missing(&format!("problem {status} {code}"), false);
        }
    }
    comparison.breaks
}

fn parameters<'a>(document: &'a Value, path: &str, method: &str) -> BTreeMap<String, &'a Value> {
    let item = &document["paths"][path];
    let all = items(&item["parameters"]).chain(items(&item[method]["parameters"]));
    let key = |it: &Value| ["in", "name"].map(|key| it[key].as_str().unwrap()).join(" ");
    all.map(|it| resolve(document, it)).map(|it| (key(it), it)).collect()
}

/// Returns the sets of schemes and scopes, any of which admits a client.
fn credentials(document: &Value, operation: &Value) -> Vec<BTreeSet<String>> {
    let credential = |requirement| {
        let each = members(requirement).flat_map(|(scheme, scopes)| {
            items(scopes).map(move |scope| format!("{scheme} {scope}")).chain([scheme.to_owned()])
        });
        each.collect()
    };
    let listed: Vec<_> =
        items(operation.get("security").unwrap_or(&document["security"])).map(credential).collect();
    if listed.is_empty() { vec![BTreeSet::new()] } else { listed }
}

/// Returns the alternative among `offered` that corresponds to `shape`, the one at `index`.
fn counterpart<'s, 'a>(
    shape: &Shape<'a>,
    index: usize,
    offered: &'s [Shape<'a>],
) -> Option<&'s Shape<'a>> {
    let candidates = offered.iter().enumerate().filter(|(_, it)| {
        let is_wider = (shape.kind, it.kind) == (Some("integer"), Some("number"));
        let has_tags = shape.tags().all(|tag| it.tags().all(|it| it.0 != tag.0 || it.1 == tag.1));
        (it.kind == shape.kind || it.kind.is_none() || is_wider) && has_tags
    });
    let distance = |(at, it): &(usize, &Shape)| {
        let lacks = shape.fields.keys().filter(|name| !it.fields.contains_key(*name)).count();
        let is_other_sort = it.values.is_some() != shape.values.is_some();
        (lacks, is_other_sort, it.name != shape.name, it.fields.len(), at.abs_diff(index))
    };
    candidates.min_by_key(distance).map(|(_, it)| it)
}

impl<'a> Comparison<'a> {
    fn report(&mut self, place: &str, problem: &str) {
        let side = if self.program == Program::Server { "for servers, " } else { "" };
        self.breaks.insert(format!("{side}{place}: {problem}"));
    }

    /// Reports a code, parameter or field that the server lacks. A server of the release cannot
    /// know an optional one that was added later, and need not.
    fn report_missing(&mut self, place: &str, is_required: bool) {
        if is_required || self.program == Program::Client {
            self.report(place, "missing");
        }
    }

    fn operation(&mut self, path: &str, method: &str) {
        let (client, server) = (self.client, self.server);
        let (used, offered) = (&client["paths"][path][method], &server["paths"][path][method]);
        let place = format!("{} {path}", method.to_uppercase());
        if offered.is_null() {
            return self.report(&place, "missing");
        }
        let accepted = credentials(server, offered);
        // The scope `read-all` includes `read-own`.
        let is_accepted = |held: &BTreeSet<String>| {
            let implied = held.iter().map(|it| it.replace("read-all", "read-own")).collect();
            accepted.iter().any(|needed| needed.is_subset(&(held | &implied)))
        };
        if !credentials(client, used).iter().all(is_accepted) {
            self.report(&place, "needs other credentials");
        }
        let [sent, known] = [client, server].map(|it| parameters(it, path, method));
        self.parameters(&place, &sent, &known, Message::Request);

        let sent = resolve(client, &used["requestBody"]);
        let known = resolve(server, &offered["requestBody"]);
        if known["required"] == true && sent["required"] != true {
            self.report(&format!("{place} body"), "required");
        }
        self.content(&format!("{place} body"), sent, known, Message::Request);

        for (status, expected) in members(&used["responses"]) {
            let place = format!("{place} response {status}");
            let expected = resolve(client, expected);
            let given = resolve(server, &offered["responses"][status]);
            if given.is_null() {
                self.report(&place, "missing");
                continue;
            }
            let [read, written] = [(client, expected), (server, given)].map(|(document, it)| {
                let headers = members(&it["headers"]);
                headers
                    .map(|(name, it)| (format!("header {name}"), resolve(document, it)))
                    .collect()
            });
            self.parameters(&place, &read, &written, Message::Response);
            self.content(&place, expected, given, Message::Response);
        }
    }

    fn parameters(
        &mut self,
        place: &str,
        used: &BTreeMap<String, &'a Value>,
        offered: &BTreeMap<String, &'a Value>,
        message: Message,
    ) {
        let required = |all: &BTreeMap<String, &Value>| -> BTreeSet<String> {
            all.iter().filter(|it| it.1["required"] == true).map(|it| it.0.clone()).collect()
        };
        let (ours, theirs) = (required(used), required(offered));
        for (name, parameter) in used {
            let place = format!("{place} {name}");
            match offered.get(name) {
                Some(it) => self.schema(&place, &[&parameter["schema"]], &[&it["schema"]], message),
                None => self.report_missing(&place, ours.contains(name)),
            }
        }
        match message {
            Message::Request => theirs
                .difference(&ours)
                .for_each(|name| self.report(&format!("{place} {name}"), "required")),
            Message::Response => ours
                .difference(&theirs)
                .filter(|name| offered.contains_key(*name))
                .for_each(|name| self.report(&format!("{place} {name}"), "optional")),
        }
    }

    fn content(&mut self, place: &str, used: &'a Value, offered: &'a Value, message: Message) {
        for (media_type, content) in members(&used["content"]) {
            match offered["content"].get(media_type) {
                Some(it) => self.schema(place, &[&content["schema"]], &[&it["schema"]], message),
                None => self.report(place, &format!("no {media_type}")),
            }
        }
    }

    fn schema(&mut self, place: &str, used: &[&'a Value], offered: &[&'a Value], message: Message) {
        let addresses = [used, offered].map(|it| it.iter().copied().map(ptr::from_ref).collect());
        if !self.visited.insert((addresses, message)) {
            return;
        }
        let (used, offered) = (shapes(self.client, used), shapes(self.server, offered));
        if message == Message::Response {
            if used.iter().all(|it| it.kind.is_none() && it.values.is_none()) {
                return;
            }
            for shape in offered.iter().filter(|it| used.iter().all(|own| own.kind != it.kind)) {
                self.report(place, &format!("can be {}", shape.kind.unwrap_or("anything")));
            }
        }
        for (index, shape) in used.iter().enumerate() {
            let tags: String = shape.tags().map(|(_, value)| format!(" {value}")).collect();
            match counterpart(shape, index, &offered) {
                Some(other) => self.alternative(place, shape, other, &offered, message),
                // A client copes with the absence of null.
                None if message == Message::Response && shape.kind == Some("null") => {}
                None => self.report(place, &format!("no {}{tags}", shape.kind.unwrap_or("others"))),
            }
        }
    }

    /// Compares an alternative with its counterpart, which is one of `all`.
    fn alternative(
        &mut self,
        place: &str,
        used: &Shape<'a>,
        offered: &Shape<'a>,
        all: &[Shape<'a>],
        message: Message,
    ) {
        let shared_name = used.name.filter(|_| used.name == offered.name);
        let role = if message == Message::Request { "request" } else { "response" };
        let place = shared_name.map_or(place.to_owned(), |name| format!("{role} {name}"));
        // The values of an enum can be spread over several alternatives.
        let has = |value: &Value| {
            let mut alike = all.iter().filter(|it| it.kind == offered.kind);
            alike.any(|it| it.values.as_ref().is_none_or(|values| values.contains(&value)))
        };
        // A server of the release need not send a value that was added later.
        let may_lack = self.program == Program::Server && message == Message::Response;
        for value in used.values.iter().flatten().filter(|value| !may_lack && !has(value)) {
            self.report(&place, &format!("no {value}"));
        }
        if message == Message::Request && used.values.is_none() && offered.values.is_some() {
            self.report(&place, "only listed values");
        }
        self.constraints(&place, used, offered, message);
        self.nested(&place, used, offered, message);
    }

    fn constraints(&mut self, place: &str, used: &Shape, offered: &Shape, message: Message) {
        let keywords = used.constraints.keys().chain(offered.constraints.keys());
        for &keyword in keywords {
            let (ours, theirs) = (used.constraints.get(keyword), offered.constraints.get(keyword));
            let bounds = ours.and_then(|it| it.as_f64()).zip(theirs.and_then(|it| it.as_f64()));
            let is_kept = match (message, bounds) {
                (Message::Response, _) => {
                    ours.is_none() || !["format", "pattern"].contains(&keyword)
                }
                (_, Some((ours, theirs))) if keyword.to_lowercase().contains("min") => {
                    theirs < ours
                }
                (_, Some((ours, theirs))) if keyword.to_lowercase().contains("max") => {
                    theirs > ours
                }
                (Message::Request, _) => theirs.is_none(),
            };
            if ours != theirs && !is_kept {
                self.report(place, &format!("other {keyword}"));
            }
        }
    }

    fn nested(&mut self, place: &str, used: &Shape<'a>, offered: &Shape<'a>, message: Message) {
        let is_closed = (offered.children.get("additionalProperties")).is_some_and(|schemas| {
            message == Message::Request && schemas.contains(&&Value::Bool(false))
        });
        for (name, schemas) in &used.fields {
            let place = format!("{place}.{name}");
            match offered.fields.get(name) {
                Some(theirs) => self.schema(&place, schemas, theirs, message),
                None => self.report_missing(&place, used.required.contains(name) || is_closed),
            }
        }
        match message {
            Message::Request => (offered.required.difference(&used.required))
                .for_each(|name| self.report(&format!("{place}.{name}"), "required")),
            Message::Response => (used.required.difference(&offered.required))
                .filter(|name| offered.fields.contains_key(*name))
                .for_each(|name| self.report(&format!("{place}.{name}"), "optional")),
        }
        let keywords: BTreeSet<_> = used.children.keys().chain(offered.children.keys()).collect();
        for keyword in keywords {
            let [ours, theirs] =
                [used, offered].map(|it| it.children.get(keyword).cloned().unwrap_or_default());
            self.schema(&format!("{place}[{keyword}]"), &ours, &theirs, message);
        }
    }
}
