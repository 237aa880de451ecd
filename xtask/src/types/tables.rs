//! Reads the `tables!` declaration of `kanjo-types`: its two enums, and the key of each table.

use super::model::{Definition, Type, find};
use anyhow::{Context, Result, bail};
use heck::ToSnakeCase;
use serde::Serialize;
use syn::parse::ParseStream;
use syn::punctuated::Punctuated;
use syn::{Attribute, Ident, ItemEnum, LitStr, Token, Variant, parse_quote};

/// The declaration of one table.
pub struct Table {
    name: String,
    /// Its variant of `Record`, in snake case.
    record: String,
    /// The path of each field in a concatenated key; empty for a computed key.
    key: Vec<Vec<String>>,
}

#[derive(Serialize)]
struct Description<'a> {
    record: &'a str,
    #[serde(rename = "type")]
    record_type: &'a str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    key: Vec<KeyField<'a>>,
}

#[derive(Serialize)]
struct KeyField<'a> {
    path: &'a [String],
    #[serde(rename = "type")]
    type_name: &'a str,
}

/// Returns the enums `Table` and `Record` as the macro expands them, and the tables.
pub fn parse(input: ParseStream) -> syn::Result<([ItemEnum; 2], Vec<Table>)> {
    let (mut table_enum, mut record_enum) = (parse_enum(input)?, parse_enum(input)?);
    let mut tables = Vec::new();
    for is_auxiliary in [false, true] {
        if is_auxiliary {
            // The record of a transaction, which has no table.
            record_enum.variants.push(input.parse()?);
            input.parse::<Token![;]>()?;
        }
        input.parse::<Ident>()?;
        let group;
        syn::braced!(group in input);
        while !group.is_empty() {
            table_enum.variants.push(group.parse()?);
            group.parse::<Token![,]>()?;
            let name = group.parse::<LitStr>()?.value();
            group.parse::<Token![,]>()?;
            let (record, doc) = (group.parse::<Variant>()?, format!("A row of `{name}`."));
            record_enum.variants.push(parse_quote!(#[doc = #doc] #record));
            let record = record.ident.to_string().to_snake_case();
            tables.push(Table { name, record, key: parse_key(&group)? });
        }
    }
    Ok(([table_enum, record_enum], tables))
}

/// Parses `#[attributes] pub enum Name;`.
fn parse_enum(input: ParseStream) -> syn::Result<ItemEnum> {
    let attributes = input.call(Attribute::parse_outer)?;
    input.parse::<Token![pub]>()?;
    input.parse::<Token![enum]>()?;
    let name: Ident = input.parse()?;
    input.parse::<Token![;]>()?;
    Ok(parse_quote!(#(#attributes)* pub enum #name {}))
}

/// Parses `{ key: [a, b.c], … }`, and skips the other properties.
fn parse_key(input: ParseStream) -> syn::Result<Vec<Vec<String>>> {
    let properties;
    syn::braced!(properties in input);
    properties.parse::<Ident>()?;
    properties.parse::<Token![:]>()?;
    let mut key = Vec::new();
    if properties.peek(syn::token::Bracket) {
        let fields;
        syn::bracketed!(fields in properties);
        let path = Punctuated::<Ident, Token![.]>::parse_separated_nonempty;
        for path in fields.parse_terminated(path, Token![,])? {
            key.push(path.iter().map(Ident::to_string).collect());
        }
    }
    properties.parse::<proc_macro2::TokenStream>()?;
    Ok(key)
}

/// Renders the tables as the members of an object, one on each line.
pub fn render(tables: &[Table], types: &[(String, Definition)]) -> Result<String> {
    let records = &find(types, "Record").context("`Record` is not defined")?.variants;
    let mut members = Vec::new();
    for Table { name, record, key: paths } in tables {
        let variant = records.iter().find(|variant| variant.name == *record);
        let record_type = resolve(types, variant.and_then(|it| it.content.inner.as_ref()))?;
        let mut key = Vec::new();
        for path in paths {
            let type_name = path.iter().try_fold(record_type, |owner, field| {
                let fields = find(types, owner).and_then(|it| it.content.fields.as_ref());
                let found = fields.into_iter().flatten().find(|it| it.name == *field);
                resolve(types, found.map(|it| &it.shape))
                    .with_context(|| format!("in `{field}` of the key of `{name}`"))
            })?;
            key.push(KeyField { path, type_name });
        }
        let description = serde_json::to_string(&Description { record, record_type, key })?;
        members.push(format!("\"{name}\":{description}"));
    }
    Ok(members.join(",\n"))
}

/// Returns the name of a type, or of the type that it is an alias of.
fn resolve<'a>(types: &'a [(String, Definition)], shape: Option<&'a Type>) -> Result<&'a str> {
    let Some(Type::Named(name)) = shape else { bail!("expected a named type") };
    match find(types, name).and_then(|definition| definition.content.inner.as_ref()) {
        None => Ok(name),
        target => resolve(types, target),
    }
}
