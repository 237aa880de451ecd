//! The reference page: an OpenAPI document rendered as HTML on the server.
//!
//! # Invariants
//! - The page has no script and loads nothing, and its Content Security Policy forbids both.

use crate::codes::Code;
use crate::openapi::json::{Members as _, operations, referenced, resolve, type_of};
use crate::openapi::{DOCUMENT_PATH, Document};
use axum::http::{HeaderName, header};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use maud::{DOCTYPE, Html, html};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

const STYLE: &str = include_str!("page.css");

/// Returns the response headers of the page.
pub(crate) fn headers() -> [(HeaderName, String); 3] {
    let style = BASE64_STANDARD.encode(Sha256::digest(STYLE));
    let policy = format!(
        "default-src 'none'; style-src 'sha256-{style}'; base-uri 'none'; form-action 'none'; \
         frame-ancestors 'none'"
    );
    [
        (header::CONTENT_TYPE, "text/html; charset=utf-8".to_owned()),
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
    ]
}

fn tag_of(operation: &Value) -> &str {
    operation.items("tags").first().and_then(Value::as_str).unwrap_or("other")
}

/// Renders the page: operations by tag, then problem codes, then schemas.
pub(crate) fn render(Document { json, codes }: &Document) -> String {
    // The tags that the document lists come first, in its order.
    let rank = |tag| json.items("tags").iter().position(|it| it.at("name") == tag);
    let mut all: Vec<_> = operations(json).map(|it| (tag_of(it.2), it)).collect();
    all.sort_by_key(|(tag, (path, method, _))| {
        (rank(*tag).unwrap_or(usize::MAX), *tag, *path, method != "POST")
    });
    let groups = all.chunk_by(|a, b| a.0 == b.0).filter_map(|it| Some((it.first()?.0, it)));
    let (info, components) = (json.at("info"), json.at("components"));
    let page = html! { (DOCTYPE) html lang="en" {
        head {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            title { (info.text("title")) " API reference" }
            style { (Html::from_already_escaped_const(STYLE)) }
        }
        body {
            nav {
                @for (tag, group) in groups.clone() {
                    a href={ "#tag-" (tag) } { (tag) }
                    div { @for (_, (path, method, it)) in group {
                        a href={ "#op-" (it.text("operationId")) } { (request_line(method, path)) }
                    } }
                }
                a href="#problem-codes" { "Problem codes" }
                a href="#all-schemas" { "Schemas" }
            }
            main {
                h1 { (info.text("title")) " " small { (info.text("version")) } }
                (prose(info.text("description")))
                p { "This page shows the " a href=(DOCUMENT_PATH) { "OpenAPI document" } "." }
                @if components.members("parameters").next().is_some() {
                    h4 { "Headers of all queries" }
                    table { @for (_, it) in components.members("parameters") { (parameter(it)) } }
                }
                @for (tag, group) in groups {
                    h2 id={ "tag-" (tag) } { (tag) }
                    @for (_, (path, method, it)) in group { (operation(json, method, path, it)) }
                }
                h2 #problem-codes { "Problem codes" }
                (problem_codes(codes))
                h2 #all-schemas { "Schemas" }
                @for (name, schema) in components.members("schemas") {
                    section id={ "schema-" (name) } { h3 { (name) } (definition(json, schema)) }
                }
            }
        }
    } };
    page.into_string()
}

fn request_line(method: &str, path: &str) -> Html {
    html! { code { span class=(method) { (method) } " " (path) } }
}

/// Renders the Markdown of doc comments, as far as they use it: paragraphs and code spans.
fn prose(text: &str) -> Html {
    html! { @for paragraph in text.split("\n\n").filter(|it| !it.is_empty()) {
        p { @for (index, part) in paragraph.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        } }
    } }
}

fn operation(document: &Value, method: &str, path: &str, operation: &Value) -> Html {
    let others = operation.members("responses").filter(|(_, it)| it.get("$ref").is_none());
    let problems = Vec::from_iter(operation.members(crate::openapi::problems::STATUSES_KEY));
    html! { section id={ "op-" (operation.text("operationId")) } {
        h3 { (request_line(method, path)) }
        (prose(&format!("{}. {}", operation.text("summary"), operation.text("description"))))
        small { @match operation.items("security").first().map(|it| it.items("api_key")) {
            None => "Needs no credential.",
            Some([]) => "Needs any credential.",
            Some([scope, ..]) => { "Needs the scope " code { (plain(scope)) } "." }
        } }
        @let own = operation.items("parameters").iter().filter(|it| it.get("$ref").is_none());
        @if own.clone().next().is_some() {
            h4 { "Parameters" }
            table { @for it in own { (parameter(it)) } }
        }
        @if let Some(request) = operation.get("requestBody") {
            h4 { "Request" }
            (bodies(document, request))
        }
        @for (status, response) in others {
            h4 { "Response " (status) }
            (bodies(document, response))
        }
        h4 { "Problems" }
        @for (status, _) in &problems { a href={ "#status-" (status) } { (status) } " " }
        @for (status, it) in problems.iter().filter(|(_, it)| *it != "") {
            (prose(&format!("{status}: {}", plain(it))))
        }
    } }
}

fn parameter(it: &Value) -> Html {
    let note = [it.text("in"), if it.at("required") == true { ", required" } else { "" }].concat();
    row(it.text("name"), &note, it.at("schema"), it.text("description"))
}

/// Renders the media types of a request or response, with their examples.
fn bodies(document: &Value, message: &Value) -> Html {
    html! {
        (prose(message.text("description")))
        @for (media_type, body) in message.members("content") {
            div { code { (media_type) } " " (type_name(body.at("schema"))) }
            @let shared = body.members("examples").map(|(_, it)| resolve(document, it).at("value"));
            @for example in body.get("example").into_iter().chain(shared) {
                details { summary { "Example" } pre { (plain(example)) } }
            }
        }
    }
}

/// Returns a string without quotes, and any other value as indented JSON.
fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| format!("{value:#}"), str::to_owned)
}

fn row(name: &str, note: &str, schema: &Value, description: &str) -> Html {
    html! { tr {
        td { code { (name) } " " small { (note) } }
        td { (type_name(schema)) (prose(description)) }
    } }
}

/// Renders a type in one line, with links to the schemas that it names.
fn type_name(schema: &Value) -> Html {
    let join = |separator: &str, parts: Vec<Html>| {
        html! { @for (index, part) in parts.iter().enumerate() { @if index > 0 { (separator) } (part) } }
    };
    let types = |name| schema.items(name).iter().map(type_name).collect::<Vec<_>>();
    let literal = |value: &Value| html! { code { (value.to_string()) } };
    let member = |(name, it): (&String, &Value)| html! { code { (name) } ": " (type_name(it)) };
    html! {
        @if let Some(name) = referenced(schema) { a href={ "#schema-" (name) } { (name) } }
        @else if let Some(value) = schema.get("const") { (literal(value)) }
        @else if schema.get("enum").is_some() { (join(" | ", schema.items("enum").iter().map(literal).collect())) }
        @else if schema.get("oneOf").is_some() { (join(" | ", types("oneOf"))) }
        @else if schema.get("anyOf").is_some() { (join(" | ", types("anyOf"))) }
        @else if schema.get("allOf").is_some() { (join(" & ", types("allOf"))) }
        @else if schema.get("prefixItems").is_some() { "[" (join(", ", types("prefixItems"))) "]" }
        @else if schema.get("properties").is_some() { "{ " (join(", ", schema.members("properties").map(member).collect())) " }" }
        @else if let Some(item) = schema.get("items") { "array of " (type_name(item)) }
        @else if let Some(value) = schema.get("additionalProperties") { "map of " (type_name(value)) }
        @else {
            (type_of(schema))
            @if let Some(pattern) = schema.get("pattern") { " " small { code.pattern { (plain(pattern)) } } }
        }
        @if schema.items("type").contains(&"null".into()) { " | null" }
    }
}

/// Renders a named schema: its description, and its members or alternatives.
fn definition(document: &Value, schema: &Value) -> Html {
    html! {
        (prose(schema.text("description")))
        @if schema.get("properties").is_some() {
            table { @for (name, it) in schema.members("properties") {
                @let is_required = schema.items("required").contains(&name.as_str().into());
                @let described = it.items("oneOf").iter().chain([it]).find(|it| it.get("description").is_some());
                (row(name, if is_required { "" } else { "optional" }, it, described.map_or("", |it| it.text("description"))))
            } }
        } @else if schema.get("allOf").is_some() {
            @for part in schema.items("allOf") { div { (definition(document, part)) } }
        } @else if schema.get("oneOf").is_some() {
            "One of:"
            ul { @for it in schema.items("oneOf") { li {
                @if it.get("$ref").is_some() { (type_name(it)) (prose(resolve(document, it).text("description"))) }
                @else { (definition(document, it)) }
            } } }
        } @else { (type_name(schema)) }
    }
}

fn problem_codes(codes: &[Code]) -> Html {
    html! {
        p {
            "Every error is an RFC 9457 " a href="#schema-ProblemDetails" { "problem" } " of type "
            code { (kanjo_api::PROBLEM_MEDIA_TYPE) } "."
        }
        @for group in codes.chunk_by(|a, b| a.0 == b.0) {
            @let status = group.first().map_or(0, |code| code.0);
            section id={ "status-" (status) } {
                h3 { "Status " (status) }
                table { @for Code(_, name, meaning) in group {
                    @let is_first = codes.iter().find(|it| it.1 == *name).is_some_and(|it| it.0 == status);
                    tr id=[is_first.then_some(name)] { td { code { (name) } } td { (prose(meaning)) } }
                } }
            }
        }
    }
}
