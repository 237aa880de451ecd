//! `kanjo cluster compare`: compares the histories of all nodes, and their table roots at one
//! height.

use clap::Args;
use kanjo_api::cluster::{NodeView, RaftRole, TableRoots, TablesResponse};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult, EXIT_FAILED};
use kanjo_cli_kit::output::text::{bold, dim, green, grouped, red};
use kanjo_cli_kit::say;
use kanjo_client::Client;
use kanjo_types::Hash;
use kanjo_types::membership::{MemberKind, MemberStatus};
use serde_json::{Value, json};

/// Maximum number of heights to try while the ledger keeps advancing.
const ATTEMPTS_MAX: u32 = 8;
/// Number of blocks by which the first retry aims past the latest height.
const INITIAL_LOOKAHEAD: u64 = 8;

/// Options of `kanjo cluster compare`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo cluster compare\n\n\
    Compares the nodes' histories, and their table roots at the same height. Exits with 0 if they\n\
    are identical, and with 1 if the history has forked, they differ, or a node does not respond\n\
    or does not reach that height.")]
pub struct CompareArgs {
    /// Exclude a node by name. Can be repeated.
    #[arg(long, value_name = "NAME")]
    without: Vec<String>,
}

/// One node's response to the request for its table roots.
enum NodeResponse {
    Roots(Box<TableRoots>),
    Witness,
    /// The node is at this height, below the one that is compared.
    Behind(u64),
    Unavailable(String),
}

/// Runs `kanjo cluster compare`.
pub fn run(ctx: &Context, args: &CompareArgs) -> CliResult {
    let status = ctx.client()?.cluster()?;
    if status.role == RaftRole::Standalone {
        return Err(CliError::new("not_a_cluster", "this ledger has one standalone node")
            .hint("check its data instead: kanjo verify --data DIR"));
    }
    if let Some(name) =
        args.without.iter().find(|name| status.nodes.iter().all(|it| it.name != **name))
    {
        return Err(CliError::usage(format!("--without: there is no node named '{name}'")));
    }
    let counts = |node: &&NodeView| {
        node.status != MemberStatus::Removed && !args.without.contains(&node.name)
    };
    let nodes: Vec<&NodeView> = status.nodes.iter().filter(counts).collect();
    let tips = tips(ctx, &nodes)?;
    let (forks, unchecked) = compare_histories(&tips);
    if !forks.is_empty() {
        return report_forks(ctx, &forks);
    }
    let (height, mut reply) =
        query_all(ctx, &nodes, tips.iter().map(|tip| tip.height).max().unwrap_or(0))?;
    for (name, response) in &mut reply {
        // Equal roots at one height imply equal histories, but a witness has no roots.
        if matches!(response, NodeResponse::Witness)
            && (unchecked.contains(&name.as_str()) || tips.iter().all(|tip| tip.name != name))
        {
            *response = NodeResponse::Unavailable("its history could not be compared".to_owned());
        }
    }
    let answered: Vec<(&str, &TableRoots)> = reply
        .iter()
        .filter_map(|(name, reply)| match reply {
            NodeResponse::Roots(roots) => Some((name.as_str(), &**roots)),
            _ => None,
        })
        .collect();
    let differences = differences(&answered);
    let result = if !differences.is_empty() {
        "different"
    } else if answered.is_empty() || reply.iter().any(|(_, response)| response.is_missing()) {
        "incomplete"
    } else {
        "identical"
    };
    let ok = result == "identical";
    let json = json!({
        "height": height,
        "result": result,
        "identical": ok,
        "nodes": reply.iter().map(|(name, reply)| node_json(name, reply)).collect::<Vec<_>>(),
        "differences": differences.iter().map(|one| json!({
            "node": one.node, "other": one.other, "table": one.table, "partitions": one.partitions,
        })).collect::<Vec<_>>(),
    });
    ctx.output(&json, || print_report(height, &reply, &answered, &differences))?;
    if ok { Ok(()) } else { Err(already_reported("the nodes differ or did not respond")) }
}

fn already_reported(message: &str) -> CliError {
    CliError { exit: EXIT_FAILED, ..CliError::new(ALREADY_REPORTED, message) }
}

/// The newest final block of a node.
struct Tip<'a> {
    name: &'a str,
    client: Client,
    height: u64,
    header: Hash,
}

/// Two nodes that have different final headers at one height.
struct Fork<'a> {
    height: u64,
    sides: [(&'a str, Hash); 2],
}

/// Returns the tips of the nodes that respond.
fn tips<'a>(ctx: &Context, nodes: &[&'a NodeView]) -> CliResult<Vec<Tip<'a>>> {
    let mut tips = Vec::new();
    for node in nodes {
        let client = ctx.client_of(&node.api)?;
        if let Ok(status) = client.status() {
            tips.push(Tip {
                name: &node.name,
                client,
                height: status.height,
                header: status.header_hash,
            });
        }
    }
    Ok(tips)
}

/// Compares each pair of nodes at the lower one's tip, whose header commits to all earlier ones.
/// Also returns the nodes of the pairs that could not be compared.
fn compare_histories<'a>(tips: &[Tip<'a>]) -> (Vec<Fork<'a>>, Vec<&'a str>) {
    let mut forks = Vec::new();
    let mut unchecked = Vec::new();
    for (at, one) in tips.iter().enumerate() {
        for other in tips.iter().skip(at + 1) {
            let height = one.height.min(other.height);
            let side = |tip: &Tip<'a>| match tip.height == height {
                true => Some((tip.name, tip.header)),
                false => tip.client.block(height).ok().map(|block| (tip.name, block.hash)),
            };
            match side(one).zip(side(other)) {
                Some((first, second)) if first.1 == second.1 => {}
                Some(sides) => forks.push(Fork { height, sides: sides.into() }),
                None => unchecked.extend([one.name, other.name]),
            }
        }
    }
    (forks, unchecked)
}

fn report_forks(ctx: &Context, forks: &[Fork<'_>]) -> CliResult {
    let fork_json = |fork: &Fork<'_>| {
        let nodes = fork.sides.map(|(name, header)| json!({ "name": name, "header": header }));
        json!({ "height": fork.height, "nodes": nodes })
    };
    let all: Vec<Value> = forks.iter().map(fork_json).collect();
    ctx.output(&json!({ "result": "forked", "identical": false, "forks": all }), || {
        say!("{} {}", red("✗"), bold("the history has forked"));
        for Fork { height, sides: [(one, first), (other, second)] } in forks {
            say!("  at height {}, {one} has {first} and {other} has {second}", grouped(*height));
        }
        say!(
            "  {}",
            dim("Stop all payments; see 'The history has forked' in docs/operating/failures.md.")
        );
    })?;
    Err(already_reported("the history has forked"))
}

impl NodeResponse {
    fn is_missing(&self) -> bool {
        matches!(self, Self::Behind(_) | Self::Unavailable(_))
    }
}

fn node_json(name: &str, reply: &NodeResponse) -> Value {
    match reply {
        NodeResponse::Roots(roots) => json!({
            "name": name, "result": "roots", "header": roots.header, "state_root": roots.state_root,
        }),
        NodeResponse::Witness => json!({ "name": name, "result": "no_tables" }),
        NodeResponse::Behind(height) => {
            json!({ "name": name, "result": "behind", "height": height })
        }
        NodeResponse::Unavailable(why) => {
            json!({ "name": name, "result": "unreachable", "reason": why })
        }
    }
}

/// Requests the table roots of `nodes` at `height`, or at a later one if a node has passed it.
fn query_all(
    ctx: &Context,
    nodes: &[&NodeView],
    mut height: u64,
) -> CliResult<(u64, Vec<(String, NodeResponse)>)> {
    let clients = nodes.iter().map(|node| ctx.client_of(&node.api));
    let clients = clients.collect::<CliResult<Vec<Client>>>()?;
    let mut ahead = INITIAL_LOOKAHEAD;
    // True if `height` was extrapolated rather than reported by a node.
    let mut is_guess = false;
    for _ in 0..ATTEMPTS_MAX {
        let mut reply = Vec::new();
        let mut passed = None;
        let answers: Vec<_> = std::thread::scope(|scope| {
            let threads: Vec<_> =
                clients.iter().map(|client| scope.spawn(move || client.tables(height))).collect();
            threads.into_iter().map(std::thread::ScopedJoinHandle::join).collect()
        });
        let mut behind = None;
        for (node, answer) in nodes.iter().zip(answers) {
            let one = match answer {
                Ok(Ok(TablesResponse::Roots(roots))) => NodeResponse::Roots(Box::new(roots)),
                Ok(Ok(TablesResponse::NoTables)) => NodeResponse::Witness,
                Ok(Ok(TablesResponse::Passed { height: now })) => {
                    passed = passed.max(Some(now));
                    continue;
                }
                Ok(Ok(TablesResponse::NotReached { height: now })) => {
                    behind = behind.max(Some(now));
                    NodeResponse::Behind(now)
                }
                Ok(Err(_)) if node.kind == MemberKind::Witness => {
                    NodeResponse::Unavailable("the witness did not respond".to_owned())
                }
                Ok(Err(error)) => NodeResponse::Unavailable(error.to_string()),
                Err(_) => NodeResponse::Unavailable("the request failed".to_owned()),
            };
            reply.push((node.name.clone(), one));
        }
        (height, is_guess) = match (passed, behind) {
            // The ledger is advancing: aim for a future height.
            (Some(now), None) => (now + ahead, true),
            // The ledger stopped short of the target, or is idle: use the latest reported height.
            (Some(now), Some(_)) => (now, false),
            (None, Some(now)) if is_guess => (now, false),
            (None, _) => return Ok((height, reply)),
        };
        ahead *= 4;
    }
    Err(CliError::new("heights_passed", "the ledger advanced past every height that was tried")
        .hint("try again, preferably under lighter load"))
}

/// A table in which a node differs from the first node.
struct Difference<'a> {
    node: &'a str,
    other: &'a str,
    table: &'static str,
    partitions: Vec<usize>,
}

fn differences<'a>(answered: &[(&'a str, &'a TableRoots)]) -> Vec<Difference<'a>> {
    let Some(((other, first), rest)) = answered.split_first() else { return Vec::new() };
    let mut found = Vec::new();
    for (node, roots) in rest {
        for (mine, theirs) in first.tables.iter().zip(&roots.tables) {
            let pairs = mine.partitions.iter().zip(&theirs.partitions).enumerate();
            let partitions: Vec<usize> =
                pairs.filter(|(_, (a, b))| a != b).map(|(at, _)| at).collect();
            if mine.root != theirs.root || mine.rows != theirs.rows || !partitions.is_empty() {
                let table = mine.table.name();
                found.push(Difference { node, other, table, partitions });
            }
        }
        if found.is_empty()
            && (roots.header != first.header || roots.state_root != first.state_root)
        {
            found.push(Difference { node, other, table: "header", partitions: Vec::new() });
        }
    }
    found
}

fn print_report(
    height: u64,
    reply: &[(String, NodeResponse)],
    answered: &[(&str, &TableRoots)],
    differences: &[Difference<'_>],
) {
    let names: Vec<&str> = answered.iter().map(|(name, _)| *name).collect();
    let at = grouped(height);
    let is_unavailable = |(_, reply): &(_, NodeResponse)| reply.is_missing();
    match answered.first() {
        None => say!("{} no node responded", red("✗")),
        Some(_) if differences.is_empty() && reply.iter().any(is_unavailable) => {
            say!("{} {}", red("✗"), bold(&format!("incomplete at height {at}")));
            say!("  compared    {}", names.join(", "));
        }
        Some((_, first)) if differences.is_empty() => {
            let rows: u64 = first.tables.iter().map(|table| table.rows).sum();
            let count = answered.len();
            let head = format!("identical at height {at}");
            say!(
                "{} {}: {count} nodes, {} rows in {} tables",
                green("✓"),
                bold(&head),
                grouped(rows),
                first.tables.len()
            );
            say!("  nodes       {}", names.join(", "));
            say!("  state root  {}", first.state_root);
            say!("  header      {}", first.header);
        }
        Some(_) => {
            say!("{} {}", red("✗"), bold(&format!("different at height {at}")));
            for one in differences {
                let partitions: Vec<String> =
                    one.partitions.iter().map(ToString::to_string).collect();
                say!(
                    "  {} and {}: {} in partitions {}",
                    one.node,
                    one.other,
                    one.table,
                    partitions.join(", ")
                );
            }
        }
    }
    for (name, reply) in reply {
        match reply {
            NodeResponse::Witness => {
                say!("  {}", dim(&format!("{name} is a witness: it holds no tables")))
            }
            NodeResponse::Unavailable(why) => say!("  {} {name}: {why}", red("unreachable")),
            NodeResponse::Behind(now) => {
                say!("  {} {name}: it is at height {}", red("behind"), grouped(*now))
            }
            NodeResponse::Roots(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_api::cluster::TableRoot;
    use kanjo_types::{Hash, Table};

    fn roots(changed: Option<usize>) -> TableRoots {
        let mut partitions = vec![Hash::ZERO; 64];
        if let Some(at) = changed.and_then(|at| partitions.get_mut(at)) {
            *at = Hash([1; 32]);
        }
        let root = if changed.is_some() { Hash([2; 32]) } else { Hash::ZERO };
        let table = TableRoot { table: Table::WalletStates, rows: 3, root, partitions };
        TableRoots { height: 7, header: Hash::ZERO, state_root: root, tables: vec![table] }
    }

    #[test]
    fn tables_and_partitions_that_differ_are_named() {
        let same = roots(None);
        let other = roots(Some(41));
        assert!(differences(&[("a", &same), ("b", &same)]).is_empty());
        let found = differences(&[("a", &same), ("b", &other), ("c", &same)]);
        assert_eq!(found.len(), 1);
        assert_eq!((found[0].node, found[0].table), ("b", "wallet_states"));
        assert_eq!(found[0].partitions, [41]);
    }

    #[test]
    fn different_headers_with_equal_tables_are_reported() {
        let same = roots(None);
        let mut other = roots(None);
        other.header = Hash([9; 32]);
        assert_eq!(differences(&[("a", &same), ("b", &other)]).len(), 1);
    }
}
