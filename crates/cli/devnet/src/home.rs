//! The home directory of a development ledger or cluster.

use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::home::Home;
use kanjo_cli_kit::output::text::note;
use std::path::{Path, absolute};

/// Returns `ctx` with the home that `--home` or `KANJO_HOME` names, or else with `dir/home`.
///
/// The variable is often left over from another ledger, and a second terminal then looks for the
/// keys in the wrong place. So a note says where they are.
pub fn with_development_home(ctx: &Context, dir: &Path) -> Context {
    let own = dir.join("home");
    if !ctx.home_given {
        return ctx.with_home(Home::new(own));
    }
    let given = ctx.home.directory();
    let is_from_variable = std::env::var_os("KANJO_HOME").is_some_and(|home| home == given);
    if is_from_variable && absolute(given).ok() != absolute(&own).ok() {
        note(&format!(
            "note: KANJO_HOME is set, so keys and names are in {}, not in {}. Use the same \
            KANJO_HOME in other terminals.",
            given.display(),
            own.display()
        ));
    }
    ctx.with_home(ctx.home.clone())
}
