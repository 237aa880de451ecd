//! The wildcard lint: a `match` that classifies one of the ledger's large enums must be exhaustive.
//!
//! A wildcard arm gives a new operation or table a behaviour that nobody chose. A match that only
//! picks out a few variants may have one. The lint reads syntax, so it recognises an enum by its
//! name, an alias in the same file, or `Self`. It skips tests and the arguments of macros.

use crate::lint::rust_files;
use anyhow::{Context, Result, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use syn::visit::{self, Visit};
use syn::{Attribute, ExprMatch, ItemImpl, ItemMod, Pat, Signature, Type, UseRename, parse_quote};

const ENUMS: [&str; 7] = [
    "Operation",
    "Record",
    "Table",
    "AdminAction",
    "ZoneOperation",
    "ContractOperation",
    "BridgeOperation",
];

/// Maximum number of variants that a match with a wildcard may name.
const PICKED_VARIANTS_MAX: usize = 3;

/// The records that are not auxiliary. Beside only these, a wildcard means "any auxiliary record".
const CORE_RECORDS: [&str; 5] = ["User", "Wallet", "Token", "WalletState", "Transaction"];

/// The files and functions that pick out more variants, and for which all others are irrelevant.
const EXEMPT: [(&str, &str); 12] = [
    // What has no event of its own is `transaction.succeeded` or `transaction.failed`.
    ("crates/node/data/src/query/facts.rs", "add_change"),
    ("crates/node/data/src/query/facts.rs", "add_request"),
    // Any other failure is a failed transaction, and no failed payment or hold.
    ("crates/api/types/src/payments/transaction.rs", "attempts"),
    // It reads back the payments that the service itself makes, and any other is an error.
    ("crates/services/wallets/src/http/payments.rs", "payment_of"),
    // It reads the operations that make up a netting's bulletin board.
    ("crates/services/terminal/src/ledger.rs", "items"),
    // These see only the tables that a move lists. A test in `left_behind.rs` places every table.
    ("crates/cli/commands/src/carry/filter.rs", "carried_row"),
    ("crates/cli/commands/src/carry/filter.rs", "operation_of"),
    ("crates/cli/commands/src/carry/genesis_1/rows.rs", "rows"),
    ("crates/cli/commands/src/carry/left_behind.rs", "classify"),
    ("crates/core/ledger/src/ops/carry.rs", "check_subjects"),
    ("crates/core/ledger/src/ops/carry.rs", "carry_row"),
    ("crates/core/types/src/carry.rs", "check_row"),
];

/// The variants that some patterns name, by the name of their enum.
#[derive(Default)]
struct Variants(BTreeMap<String, BTreeSet<String>>);

impl Visit<'_> for Variants {
    fn visit_path(&mut self, path: &syn::Path) {
        let mut names = path.segments.iter().rev().map(|segment| segment.ident.to_string());
        if let (Some(variant), Some(owner)) = (names.next(), names.next()) {
            self.0.entry(owner).or_default().insert(variant);
        }
    }
}

/// Returns whether a pattern accepts every variant, also inside a tuple, a `Some` or an `Ok`.
fn is_wildcard(pattern: &Pat) -> bool {
    match pattern {
        Pat::Wild(_) | Pat::Rest(_) => true,
        Pat::Ident(binding) => match &binding.subpat {
            Some((_, inner)) => is_wildcard(inner),
            None => !binding.ident.to_string().starts_with(char::is_uppercase),
        },
        Pat::Or(or) => or.cases.iter().any(is_wildcard),
        Pat::Reference(reference) => is_wildcard(&reference.pat),
        Pat::Tuple(tuple) => tuple.elems.iter().all(is_wildcard),
        Pat::TupleStruct(it) => {
            (it.path.is_ident("Some") || it.path.is_ident("Ok")) && it.elems.iter().all(is_wildcard)
        }
        _ => false,
    }
}

#[derive(Default)]
struct Finder {
    /// The types that `Self` and renaming imports stand for.
    aliases: BTreeMap<String, String>,
    function: String,
    /// The function and the enum of each violation.
    violations: Vec<(String, String)>,
}

impl Visit<'_> for Finder {
    fn visit_item_mod(&mut self, module: &ItemMod) {
        let test_only: Attribute = parse_quote!(#[cfg(test)]);
        if !module.attrs.contains(&test_only) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_use_rename(&mut self, import: &UseRename) {
        self.aliases.insert(import.rename.to_string(), import.ident.to_string());
    }

    fn visit_item_impl(&mut self, block: &ItemImpl) {
        let outer = self.aliases.clone();
        if let Type::Path(own) = &*block.self_ty
            && let Some(last) = own.path.segments.last()
        {
            self.aliases.insert("Self".to_owned(), last.ident.to_string());
        }
        visit::visit_item_impl(self, block);
        self.aliases = outer;
    }

    fn visit_signature(&mut self, signature: &Signature) {
        self.function = signature.ident.to_string();
    }

    fn visit_expr_match(&mut self, expression: &ExprMatch) {
        if expression.arms.iter().any(|arm| is_wildcard(&arm.pat)) {
            let mut named = Variants::default();
            expression.arms.iter().for_each(|arm| named.visit_pat(&arm.pat));
            for (name, variants) in &named.0 {
                let name = self.aliases.get(name).unwrap_or(name);
                let is_selection = variants.len() <= PICKED_VARIANTS_MAX
                    || name == "Record" && variants.iter().all(|it| CORE_RECORDS.contains(&&**it));
                if ENUMS.contains(&name.as_str()) && !is_selection {
                    self.violations.push((self.function.clone(), name.clone()));
                }
            }
        }
        visit::visit_expr_match(self, expression);
    }
}

fn violations(source: &str) -> Result<Vec<(String, String)>> {
    let mut finder = Finder::default();
    finder.visit_file(&syn::parse_file(source)?);
    Ok(finder.violations)
}

/// Fails if production code classifies one of the enums with a wildcard arm.
pub fn check() -> Result<()> {
    let mut found = Vec::new();
    for path in [rust_files(Path::new("bin"))?, rust_files(Path::new("crates"))?].concat() {
        let (file, source) = (path.display().to_string(), fs::read_to_string(&path)?);
        let is_test = path.with_extension("").iter().any(|part| part == "tests");
        if is_test || !ENUMS.iter().any(|name| source.contains(name)) {
            continue;
        }
        for (function, name) in violations(&source).with_context(|| format!("in {file}"))? {
            if !EXEMPT.contains(&(&file, &function)) {
                found.push(format!("{file}: `{function}` classifies `{name}` with a wildcard arm"));
            }
        }
    }
    ensure!(
        found.is_empty(),
        "{}\n(list every variant, or declare the property in kanjo-types)",
        found.join("\n")
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn function(name: &str, last_arm: &str) -> String {
        format!(
            "fn f() {{ match x {{ {name}::A | {name}::B(_) | {name}::C {{ .. }} => 1, {last_arm} => 2 }} }}"
        )
    }

    #[test]
    fn a_wildcard_beside_four_variants_is_reported() {
        for source in [
            function("Table", "Table::D => 0, _"),
            function("Table", "Table::D => 0, other"),
            function("Table", "Some(Table::D) => 0, None | Some(_)"),
            format!("use a::Table as T; {}", function("T", "T::D | _")),
            format!("impl Table {{ {} }}", function("Self", "Self::D | _")),
        ] {
            assert_eq!(violations(&source).unwrap(), [("f".into(), "Table".into())], "{source}");
        }
    }

    #[test]
    fn selections_guards_other_enums_and_tests_are_allowed() {
        for source in [
            function("Table", "_"),
            function("Table", "_ if y => 0, Table::D | None"),
            function("Colour", "Colour::D | _"),
            format!("#[cfg(test)] mod tests {{ {} }}", function("Table", "Table::D | _")),
        ] {
            assert_eq!(violations(&source).unwrap(), [], "{source}");
        }
    }
}
