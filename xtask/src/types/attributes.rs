//! Reads the doc comments, derives, and serde and Borsh options of an item, variant or field.

use anyhow::Result;
use std::collections::BTreeMap;
use syn::punctuated::Punctuated;
use syn::{Attribute, Expr, ExprLit, Lit, LitStr, Meta, Path, Token};

/// The attributes that affect a description.
#[derive(Default)]
pub struct Attributes {
    /// See [`doc`].
    pub doc: String,
    /// Whether this is the `#[default]` variant.
    pub is_default: bool,
    derives: Vec<String>,
    /// Serde and Borsh options. An option without a value, such as `default`, maps to "".
    options: BTreeMap<String, String>,
}

impl Attributes {
    /// Parses `attributes`, and fails on a serde or Borsh option that is not in `known`.
    pub fn parse(attributes: &[Attribute], known: &[&str]) -> Result<Self> {
        let mut parsed = Self { doc: doc(attributes), ..Self::default() };
        for attribute in attributes {
            match last_name(attribute.path()).as_str() {
                "default" => parsed.is_default = true,
                "derive" => {
                    let paths = Punctuated::<Path, Token![,]>::parse_terminated;
                    parsed.derives.extend(attribute.parse_args_with(paths)?.iter().map(last_name));
                }
                "serde" | "borsh" => attribute.parse_nested_meta(|option| {
                    let name = last_name(&option.path);
                    if !known.contains(&name.as_str()) {
                        return Err(option.error(format!("unsupported option `{name}`")));
                    }
                    let value = match option.value() {
                        Ok(value) if value.peek(LitStr) => value.parse::<LitStr>()?.value(),
                        Ok(value) => value.parse::<syn::LitBool>()?.value.to_string(),
                        Err(_) => String::new(),
                    };
                    parsed.options.insert(name, value);
                    Ok(())
                })?,
                "cfg" | "cfg_attr" => anyhow::bail!("conditional attributes are unsupported"),
                _ => {}
            }
        }
        Ok(parsed)
    }

    /// Returns whether the item derives the trait `name`.
    pub fn derives(&self, name: &str) -> bool {
        self.derives.iter().any(|derived| derived == name)
    }

    /// Returns the value of an option.
    pub fn get(&self, option: &str) -> Option<&str> {
        self.options.get(option).map(String::as_str)
    }
}

/// Returns the first paragraph of a doc comment, on one line and without its links.
pub fn doc(attributes: &[Attribute]) -> String {
    let lines = attributes.iter().filter_map(|attribute| match &attribute.meta {
        Meta::NameValue(pair) if pair.path.is_ident("doc") => match &pair.value {
            Expr::Lit(ExprLit { lit: Lit::Str(line), .. }) => Some(line.value().trim().to_owned()),
            _ => None,
        },
        _ => None,
    });
    let mut text = lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join(" ");
    // The readers of other languages can follow neither a link of rustdoc's nor a path of Rust's.
    while let Some((before, rest)) = text.split_once("](") {
        let (start, label) = before.rsplit_once('[').unwrap_or(("", before));
        text = format!("{start}{label}{}", rest.split_once(')').map_or(rest, |(_, after)| after));
    }
    text.replace("[`", "`").replace("`]", "`").replace("`crate::", "`")
}

/// Returns the last segment of a path: `Hash` for `crate::hash::Hash`.
pub fn last_name(path: &Path) -> String {
    path.segments.last().map(|segment| segment.ident.to_string()).unwrap_or_default()
}
