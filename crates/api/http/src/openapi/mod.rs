//! OpenAPI 3.1 documents: completes the one that a server's annotations generate, and serves it.
//!
//! An annotation states only what is particular to its operation. This module adds the schemas of
//! the ledger's types, the security requirements, the error responses, and examples.

mod example;
pub(crate) mod json;
mod ledger_types;
pub(crate) mod problems;

use crate::codes::{Code, catalogue};
use crate::page;
use axum::Router;
use axum::body::Bytes;
use axum::http::header;
use axum::routing::get;
use json::{Members as _, each_object, members_mut, reference, referenced};
use kanjo_api::{ErrorBody, TokenRef};
use kanjo_auth::routes::Right;
use serde_json::{Map, Value, json};
use std::slice;
use std::sync::{Arc, OnceLock};
use utoipa::ToSchema as _;
use utoipa::openapi::{ComponentsBuilder, OpenApi};

/// The path of the reference page, which the `type` of every problem refers to.
pub const PAGE_PATH: &str = "/docs";
/// The path of the document.
pub const DOCUMENT_PATH: &str = "/v1/openapi.json";

/// A complete OpenAPI document.
#[derive(Debug)]
pub struct Document {
    pub(crate) json: Value,
    pub(crate) codes: Vec<Code>,
}

impl Document {
    /// Completes `annotated`, and adds the operations of [`Document::routes`]. `codes` are the
    /// server's own problem codes, and `right_of` looks a method and path up in its route table.
    pub fn new(
        mut annotated: OpenApi,
        codes: &[Code],
        right_of: impl Fn(&str, &str) -> Option<Right>,
    ) -> Self {
        // The generator collects only the schemas of bodies that an annotation names.
        let mut parts = Vec::new();
        ErrorBody::schemas(&mut parts);
        let shared = ComponentsBuilder::new()
            .schema_from::<ErrorBody>()
            .schema_from::<TokenRef>()
            .schemas_from_iter(parts);
        annotated.components.get_or_insert_default().schemas.extend(shared.build().schemas);
        let mut json = json!(annotated);
        each_object(&mut json, &mut widen_unsigned);
        if let Some(paths) = json.get_mut("paths") {
            own_paths().into_iter().for_each(|(path, item)| paths.set(path, item));
        }
        let codes = catalogue(codes);
        let (responses, by_status) = (problems::components(&codes), problems::by_status(&codes));
        for (path, item) in members_mut(&mut json, "/paths") {
            for (method, operation) in members_mut(item, "") {
                let right = right_of(&method.to_uppercase(), path).unwrap_or(Right::Public);
                operation.set("security", security(right));
                problems::add_to(operation, right, &by_status);
                complete_operation(operation);
            }
        }
        let schemas = schemas(&mut json);
        let components = json!({ "schemas": schemas, "responses": responses, "parameters": {}, "securitySchemes": schemes() });
        json.set("components", components);
        json.set(problems::CODES_KEY, by_status);
        add_examples(&mut json);
        Self { json, codes }
    }

    /// Documents an optional request header of all `GET` operations that need a credential.
    #[must_use]
    pub fn with_query_header(mut self, name: &str, description: &str, schema: Value) -> Self {
        let link = json!({ "$ref": format!("#/components/parameters/{name}") });
        for (_, item) in members_mut(&mut self.json, "/paths") {
            if let Some(get) = item.get_mut("get").filter(|it| !it.items("security").is_empty()) {
                get.set("parameters", [get.items("parameters"), slice::from_ref(&link)].concat());
            }
        }
        if let Some(shared) = self.json.pointer_mut("/components/parameters") {
            let header = json!({ "name": name, "in": "header", "description": description, "schema": schema });
            shared.set(name, header);
        }
        self
    }

    /// Returns the document as indented JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        format!("{:#}\n", self.json)
    }

    /// Returns the routes that serve the document at [`DOCUMENT_PATH`] and its reference page at
    /// [`PAGE_PATH`]. Each calls `build` once, on its first request, which most servers never get.
    pub fn routes<S: Clone + Send + Sync + 'static>(build: fn() -> Self) -> Router<S> {
        let lazily = |render: fn(&Self) -> String| {
            let body = Arc::new(OnceLock::new());
            move || body.get_or_init(|| Bytes::from(render(&build()))).clone()
        };
        let document = lazily(|document| document.json.to_string());
        let page = lazily(page::render);
        let media_type = || [(header::CONTENT_TYPE, "application/json")];
        Router::new()
            .route(DOCUMENT_PATH, get(move || std::future::ready((media_type(), document()))))
            .route(PAGE_PATH, get(move || std::future::ready((page::headers(), page()))))
    }
}

fn own_paths() -> [(&'static str, Value); 2] {
    let item = |id: &str, summary: &str, content: Value| {
        let responses = json!({ "200": { "description": summary, "content": content } });
        json!({ "get": { "operationId": id, "tags": ["reference"], "summary": summary, "responses": responses } })
    };
    let document = json!({ "application/json": { "schema": {
        "type": "object", "required": ["openapi"],
        "properties": { "openapi": { "type": "string", "examples": ["3.1.0"] } },
    } } });
    let page = json!({ "text/html": { "schema": { "type": "string" } } });
    [
        (DOCUMENT_PATH, item("get_openapi", "The OpenAPI document.", document)),
        (PAGE_PATH, item("get_reference_page", "The reference page.", page)),
    ]
}

/// Corrects the generator's `int32` for unsigned integers, which can be twice as large.
fn widen_unsigned(schema: &mut Map<String, Value>) {
    if schema.get("format").is_some_and(|it| it == "int32") && schema.contains_key("minimum") {
        schema.insert("format".to_owned(), "int64".into());
        schema.entry("maximum").or_insert(u32::MAX.into());
    }
}

fn security(right: Right) -> Value {
    let scopes = match right {
        Right::Open => return json!([]),
        Right::Public => json!([]),
        Right::Forward => json!([kanjo_auth::Scope::Proxy.name()]),
        Right::Scope(scope) => json!([scope.name()]),
    };
    json!([{ "api_key": scopes }, { "client_certificate": scopes }])
}

fn schemes() -> Value {
    json!({
        "api_key": { "type": "http", "scheme": "bearer", "description": "An API key, `kanjo_sk_…`." },
        "client_certificate": {
            "type": "mutualTLS",
            "description": "A client certificate that the operator has registered.",
        },
    })
}

/// Makes the summary one sentence, and gives parameters their exact range.
fn complete_operation(operation: &mut Value) {
    let first_paragraph = operation.text("summary").replace('\n', " ");
    let (summary, rest) = first_paragraph.split_once(". ").unwrap_or((&first_paragraph, ""));
    let description = format!("{rest}\n\n{}", operation.text("description"));
    operation.set("summary", summary.trim_end_matches('.'));
    if !description.trim().is_empty() {
        operation.set("description", description.trim());
    }
    let Some(parameters) = operation.get_mut("parameters") else { return };
    each_object(parameters, &mut |object| {
        // An optional parameter is absent, never null.
        let schema = Value::Object(object.clone());
        if let Some(only) = json::alternatives(&schema).next().and_then(Value::as_object) {
            object.clone_from(only);
        } else if schema.at("type").is_array() {
            object.insert("type".to_owned(), json::type_of(&schema).into());
        }
        let is_constrained =
            ["pattern", "enum", "format"].iter().any(|it| object.contains_key(*it));
        if json::type_of(&schema) == "string" && !is_constrained {
            object.entry("minLength").or_insert(1.into());
        }
        if schema.at("format") == "int64" && !object.contains_key("maximum") {
            object.insert("format".to_owned(), "uint64".into());
            object.insert("maximum".to_owned(), u64::MAX.into());
        }
    });
}

/// Returns the schemas that the document refers to, directly or not, with the ledger's types in
/// place of their [stand-ins](kanjo_api::schema).
fn schemas(document: &mut Value) -> Map<String, Value> {
    let mut available = ledger_types::schemas();
    let annotated = document.at("components").members("schemas");
    let annotated = annotated.filter(|(_, schema)| **schema != json!({ "type": "object" }));
    available.extend(annotated.map(|(name, schema)| (name.clone(), schema.clone())));
    let mut wanted = vec![reference(&ErrorBody::name())];
    let collect = |wanted: &mut Vec<Value>, within: &mut Value| {
        each_object(within, &mut |it| {
            wanted.extend(it.get("$ref").map(|it| json!({ "$ref": it })))
        });
    };
    members_mut(document, "/paths").for_each(|(_, item)| collect(&mut wanted, item));
    let mut used = Map::new();
    while let Some(next) = wanted.pop() {
        if let Some((name, mut schema)) =
            referenced(&next).and_then(|it| available.remove_entry(it))
        {
            collect(&mut wanted, &mut schema);
            qualify_constants(&name, &mut schema);
            used.insert(name, schema);
        }
    }
    used
}

/// Names the constants of an enum with the value `client`, which in generated Go would otherwise
/// take the name of the client's own type.
fn qualify_constants(name: &str, schema: &mut Value) {
    let values = Vec::from_iter(schema.items("enum").iter().filter_map(Value::as_str));
    if values.contains(&"client") {
        let names = Vec::from_iter(values.iter().map(|value| format!("{name}_{value}")));
        schema.set("x-enum-varnames", names);
    }
}

/// Gives every JSON body without an example one. Bodies of the same type share it.
fn add_examples(document: &mut Value) {
    let (mut paths, mut shared) = (document.at("paths").clone(), Map::new());
    each_object(&mut paths, &mut |content| {
        let Some(body) = content.get_mut("application/json") else { return };
        if body.get("example").or(body.get("examples")).is_some() {
            return;
        }
        let name = referenced(body.at("schema")).map(str::to_owned);
        let value = example::example(document, body.at("schema"), name.as_deref().unwrap_or(""));
        match name {
            Some(name) => {
                let link = json!({ "$ref": format!("#/components/examples/{name}") });
                body.set("examples", json!({ &name: link }));
                shared.insert(name, json!({ "value": value }));
            }
            None => body.set("example", value),
        }
    });
    document.set("paths", paths);
    if let Some(components) = document.get_mut("components") {
        components.set("examples", shared);
    }
}
