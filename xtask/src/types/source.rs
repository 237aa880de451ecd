//! An index of the top-level items of some crates, by name.

use super::attributes::last_name;
use super::operations::{self, Aspects};
use super::tables::{self, Table};
use crate::lint::rust_files;
use anyhow::{Context, Result, bail};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use syn::parse::ParseStream;
use syn::{Attribute, BinOp, Expr, ExprLit, Ident, Item, Lit, LitInt, LitStr, Stmt, Token};

/// What a name refers to.
pub enum Declaration {
    Item(Item),
    /// A type from one of the id macros: `bech32_id!`, `item_id!`, `hash_id!` or `numbered_id!`.
    Id {
        macro_name: String,
        attributes: Vec<Attribute>,
        prefix: Option<String>,
    },
    /// An enum from `codes!`, with the number, name and message of each code.
    Codes {
        attributes: Vec<Attribute>,
        codes: Vec<(u64, String, String)>,
    },
}

/// A declaration and its location.
pub struct Entry {
    pub declaration: Declaration,
    pub file: PathBuf,
    crate_dir: PathBuf,
}

/// The declarations of all added crates.
#[derive(Default)]
pub struct Source {
    entries: BTreeMap<String, Vec<Entry>>,
    /// The ledger's tables, in order.
    pub tables: Vec<Table>,
    /// The aspects of the ledger's operations, by name.
    pub operations: BTreeMap<String, Aspects>,
}

impl Source {
    /// Adds the files below a crate's source directory.
    pub fn add_crate(&mut self, dir: &Path) -> Result<()> {
        rust_files(dir)?.iter().try_for_each(|file| {
            let code = std::fs::read_to_string(file)?;
            self.add_file(dir, file, &code).with_context(|| format!("in {}", file.display()))
        })
    }

    /// Adds the public and private items of one file.
    pub fn add_file(&mut self, crate_dir: &Path, file: &Path, code: &str) -> Result<()> {
        let mut add = |name: Ident, declaration| {
            let entry = Entry { declaration, file: file.into(), crate_dir: crate_dir.into() };
            self.entries.entry(name.to_string()).or_default().push(entry);
        };
        for item in syn::parse_file(code)?.items {
            let (name, declaration) = match &item {
                Item::Struct(syn::ItemStruct { ident, .. })
                | Item::Enum(syn::ItemEnum { ident, .. })
                | Item::Type(syn::ItemType { ident, .. })
                | Item::Const(syn::ItemConst { ident, .. })
                | Item::Fn(syn::ItemFn { sig: syn::Signature { ident, .. }, .. }) => {
                    (ident.clone(), Declaration::Item(item))
                }
                Item::Macro(call) => match last_name(&call.mac.path) {
                    name if name == "tables" => {
                        let (enums, tables) = call.mac.parse_body_with(tables::parse)?;
                        self.tables = tables;
                        for item in enums {
                            add(item.ident.clone(), Declaration::Item(Item::Enum(item)));
                        }
                        continue;
                    }
                    name if name == "operations" => {
                        self.operations = call.mac.parse_body_with(operations::parse)?;
                        continue;
                    }
                    name if name == "codes" => call.mac.parse_body_with(parse_codes)?,
                    name if name.ends_with("_id") => {
                        call.mac.parse_body_with(|input: ParseStream| parse_id(input, name))?
                    }
                    _ => continue,
                },
                _ => continue,
            };
            add(name, declaration);
        }
        Ok(())
    }

    /// Resolves a name that `user` mentions: in its file, else in its crate, else anywhere. Without
    /// a user, the crate that was added last wins.
    pub fn find(&self, name: &str, user: Option<&Entry>) -> Result<&Entry> {
        let all =
            self.entries.get(name).with_context(|| format!("`{name}` is not a supported type"))?;
        let home = user.or(all.last());
        let distance = |entry: &Entry| {
            home.map(|home| (home.file != entry.file, home.crate_dir != entry.crate_dir))
        };
        let nearest = all.iter().map(distance).min();
        match all.iter().filter(|entry| Some(distance(entry)) == nearest).collect::<Vec<_>>()[..] {
            [entry] => Ok(entry),
            _ => bail!("several items are named `{name}`; rename one"),
        }
    }

    /// Evaluates an integer constant, or a function that only returns one.
    pub fn constant(&self, name: &str, user: &Entry) -> Result<u64> {
        let entry = self.find(name, Some(user))?;
        match &entry.declaration {
            Declaration::Item(Item::Const(constant)) => self.evaluate(&constant.expr, entry),
            Declaration::Item(Item::Fn(function)) => match function.block.stmts.as_slice() {
                [Stmt::Expr(result, None)] => self.evaluate(result, entry),
                _ => bail!("`{name}` must consist of one expression"),
            },
            _ => bail!("`{name}` is not a constant"),
        }
    }

    /// Evaluates a product of integer literals and constants.
    pub fn evaluate(&self, expression: &Expr, user: &Entry) -> Result<u64> {
        match expression {
            Expr::Lit(ExprLit { lit: Lit::Int(number), .. }) => Ok(number.base10_parse()?),
            Expr::Path(constant) => self.constant(&last_name(&constant.path), user),
            Expr::Binary(product) if matches!(product.op, BinOp::Mul(_)) => {
                Ok(self.evaluate(&product.left, user)? * self.evaluate(&product.right, user)?)
            }
            _ => bail!("only products of integers and constants can be evaluated"),
        }
    }
}

/// Parses `/// doc  Name, "kind", "prefix"`, where the strings are optional.
fn parse_id(input: ParseStream, macro_name: String) -> syn::Result<(Ident, Declaration)> {
    let attributes = input.call(Attribute::parse_outer)?;
    let name = input.parse()?;
    let mut prefix = None;
    while input.parse::<Option<Token![,]>>()?.is_some() {
        prefix = Some(input.parse::<LitStr>()?.value());
    }
    Ok((name, Declaration::Id { macro_name, attributes, prefix }))
}

/// Parses `/// doc  Name { Variant = 0, "code", "Message."; … }`.
fn parse_codes(input: ParseStream) -> syn::Result<(Ident, Declaration)> {
    let attributes = input.call(Attribute::parse_outer)?;
    let name = input.parse()?;
    let body;
    syn::braced!(body in input);
    let mut codes = Vec::new();
    while !body.is_empty() {
        body.call(Attribute::parse_outer)?;
        body.parse::<Ident>()?;
        body.parse::<Token![=]>()?;
        let number = body.parse::<LitInt>()?.base10_parse()?;
        let text = || body.parse::<Token![,]>().and_then(|_| body.parse::<LitStr>());
        codes.push((number, text()?.value(), text()?.value()));
        body.parse::<Token![;]>()?;
    }
    Ok((name, Declaration::Codes { attributes, codes }))
}
