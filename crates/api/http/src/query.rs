//! Validation of query strings against the OpenAPI document.
//!
//! # Invariants
//! - A route accepts exactly the query parameters that the document lists for it, each at most
//!   once. A route that the document does not list accepts none, so no parameter is ever ignored.

use crate::ApiError;
use crate::openapi::Document;
use crate::openapi::json::{Members as _, operations, resolve, type_of};
use axum::Router;
use axum::extract::{MatchedPath, Request, State};
use axum::http::Method;
use axum::middleware::{self, Next};
use axum::response::Response;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Number of characters of an unknown parameter's name that an error repeats.
const ECHOED_CHARS_MAX: usize = 64;

/// The query parameters of a server's routes. The default accepts none.
#[derive(Debug, Default)]
pub struct QueryRules {
    /// By path pattern, and then by method.
    routes: HashMap<String, HashMap<String, Vec<Parameter>>>,
}

#[derive(Debug)]
struct Parameter {
    name: String,
    is_required: bool,
    values: Values,
}

/// The values of a parameter, as far as they are checked here. Its handler parses any other text.
#[derive(Debug)]
enum Values {
    Integer(RangeInclusive<u64>),
    OneOf(Vec<String>),
    Text,
}

impl Values {
    fn of(schema: &Value) -> Self {
        let bound = |name| schema.at(name).as_u64();
        let listed = schema.items("enum").iter().filter_map(Value::as_str).map(str::to_owned);
        match type_of(schema) {
            "integer" => {
                Self::Integer(bound("minimum").unwrap_or(0)..=bound("maximum").unwrap_or(u64::MAX))
            }
            "boolean" => Self::OneOf(vec!["true".to_owned(), "false".to_owned()]),
            _ if schema.get("enum").is_some() => Self::OneOf(listed.collect()),
            _ => Self::Text,
        }
    }

    /// Returns what `value` should be, if it is invalid.
    fn expectation(&self, value: &str) -> Option<String> {
        match self {
            Self::Integer(range) => {
                let number = value.parse().ok().filter(|_| !value.starts_with('+'));
                let is_valid = number.is_some_and(|number| range.contains(&number));
                (!is_valid).then(|| format!("an integer from {} to {}", range.start(), range.end()))
            }
            Self::OneOf(all) => (!all.iter().any(|it| it == value)).then(|| all.join(" or ")),
            Self::Text => value.is_empty().then(|| "omitted instead of empty".to_owned()),
        }
    }
}

impl QueryRules {
    /// Reads the rules from a document.
    #[must_use]
    pub fn of(document: &Document) -> Self {
        let mut rules = Self::default();
        for (path, method, operation) in operations(&document.json) {
            let parameters =
                operation.items("parameters").iter().filter(|it| it.at("in") == "query");
            let parameters = parameters.map(|it| Parameter {
                name: it.text("name").to_owned(),
                is_required: it.at("required") == true,
                values: Values::of(resolve(&document.json, it.at("schema"))),
            });
            rules.routes.entry(path.to_owned()).or_default().insert(method, parameters.collect());
        }
        rules
    }

    /// Checks the query string of a request that a router has matched.
    ///
    /// # Errors
    /// Returns a 400 that names the unknown, repeated, malformed or missing parameter, and those
    /// that the route accepts.
    pub fn check(&self, request: &Request) -> Result<(), ApiError> {
        let Some(path) = request.extensions().get::<MatchedPath>() else { return Ok(()) };
        let method = if request.method() == Method::HEAD { &Method::GET } else { request.method() };
        let accepted = match self.routes.get(path.as_str()).map(|it| it.get(method.as_str())) {
            Some(Some(accepted)) => accepted.as_slice(),
            // The router refuses the method, whatever the query.
            Some(None) => return Ok(()),
            None => &[],
        };
        check(accepted, request.uri().query().unwrap_or_default())
    }

    /// Checks that a request has no query parameters.
    ///
    /// # Errors
    /// Returns a 400 that names the first.
    pub fn check_none(request: &Request) -> Result<(), ApiError> {
        check(&[], request.uri().query().unwrap_or_default())
    }
}

fn check(accepted: &[Parameter], query: &str) -> Result<(), ApiError> {
    let refuse = |name: &str, fault: &str| {
        let name: String = name.chars().take(ECHOED_CHARS_MAX).collect();
        let names: Vec<&str> = accepted.iter().map(|it| it.name.as_str()).collect();
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        let detail = format!("The query parameter '{name}' {fault}. This path accepts: {names}.");
        Err(ApiError::bad_request(detail, &name))
    };
    let mut seen = Vec::new();
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        let Some(parameter) = accepted.iter().find(|it| it.name == name) else {
            return refuse(&name, "is unknown");
        };
        if seen.contains(&name) {
            return refuse(&name, "is repeated");
        }
        // Decoding has replaced the bytes that are not UTF-8.
        if value.contains(char::REPLACEMENT_CHARACTER)
            && percent_decode_str(query).decode_utf8().is_err()
        {
            return refuse(&name, "must be UTF-8");
        }
        if let Some(expected) = parameter.values.expectation(&value) {
            return refuse(&name, &format!("must be {expected}"));
        }
        seen.push(name);
    }
    match accepted.iter().find(|it| it.is_required && !seen.iter().any(|name| *name == it.name)) {
        Some(missing) => refuse(&missing.name, "is missing"),
        None => Ok(()),
    }
}

/// Puts [`QueryRules::check`] before the routes that `router` has so far.
pub fn refuse_unknown_parameters<S: Clone + Send + Sync + 'static>(
    router: Router<S>,
    document: &Document,
) -> Router<S> {
    async fn guard(
        State(rules): State<Arc<QueryRules>>,
        request: Request,
        next: Next,
    ) -> Result<Response, ApiError> {
        rules.check(&request)?;
        Ok(next.run(request).await)
    }
    router.layer(middleware::from_fn_with_state(Arc::new(QueryRules::of(document)), guard))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_refusal_names_the_parameter_and_its_fault() {
        let schemas = [
            ("limit", json!({"type": "integer", "minimum": 1, "maximum": 10})),
            ("proof", json!({"type": "boolean"})),
            ("label", json!({"type": "string"})),
        ];
        let accepted = schemas.map(|(name, schema)| Parameter {
            name: name.to_owned(),
            is_required: name == "limit",
            values: Values::of(&schema),
        });
        check(&accepted, "limit=10&proof=true&label=%EF%BF%BD").unwrap();
        for (query, fault) in [
            ("", "'limit' is missing"),
            ("limit=1&limt=2", "'limt' is unknown. This path accepts: limit, proof, label."),
            ("limit=1&%6Cimit=1", "'limit' is repeated"),
            ("limit=0", "'limit' must be an integer from 1 to 10"),
            ("limit=11", "'limit' must be an integer"),
            ("limit=%2B1", "'limit' must be an integer"),
            ("limit=1&proof=1", "'proof' must be true or false"),
            ("limit=1&label=", "'label' must be omitted instead of empty"),
            ("limit=1&label=%FF", "'label' must be UTF-8"),
        ] {
            let problem = check(&accepted, query).unwrap_err().body;
            assert!(problem.detail.contains(fault), "{query}: {problem:?}");
        }
    }
}
