//! Reads from the `operations!` declaration of `kanjo-types` what the SDKs' builders depend on.

use super::attributes::last_name;
use heck::ToSnakeCase;
use std::collections::BTreeMap;
use syn::parse::{Parse, ParseStream};
use syn::{FieldValue, Pat, Token, parse_quote};

/// Two of the aspects of an operation.
#[derive(Clone, Copy)]
pub struct Aspects {
    /// Whether only the ledger itself creates the operation.
    pub is_system_only: bool,
    pub can_be_labelled: bool,
}

/// Parses `Self::A { .. } | Self::B(..) => { aspect: value, … }` for every operation, and returns
/// the aspects by the operation's name in snake case.
pub fn parse(input: ParseStream) -> syn::Result<BTreeMap<String, Aspects>> {
    let mut operations = BTreeMap::new();
    while !input.is_empty() {
        let pattern = Pat::parse_multi(input)?;
        input.parse::<Token![=>]>()?;
        let body;
        syn::braced!(body in input);
        let values = body.parse_terminated(FieldValue::parse, Token![,])?;
        let states = |value: FieldValue| values.iter().any(|it| *it == value);
        let aspects = Aspects {
            is_system_only: states(parse_quote!(checks: [SYSTEM_ONLY])),
            can_be_labelled: !states(parse_quote!(can_be_labelled: false)),
        };
        operations.extend(names(&pattern).into_iter().map(|name| (name, aspects)));
    }
    Ok(operations)
}

fn names(pattern: &Pat) -> Vec<String> {
    match pattern {
        Pat::Or(alternatives) => alternatives.cases.iter().flat_map(names).collect(),
        Pat::Struct(syn::PatStruct { path, .. })
        | Pat::TupleStruct(syn::PatTupleStruct { path, .. })
        | Pat::Path(syn::PatPath { path, .. }) => vec![last_name(path).to_snake_case()],
        _ => Vec::new(),
    }
}
