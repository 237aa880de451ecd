//! The catalogue of attacks, in execution order, with the defence against each.

use super::cluster_port;
use super::expansion;
use super::expensive;
use super::fixture::Fixture;
use super::tally::{StopSignal, Tally};
use super::traffic::AttackFn;
use super::{flood, forge, log_growth, logins, quotas, replay, slow, streams};
use kanjo_cli_kit::error::{CliError, CliResult};

/// The attacker's level of access.
pub enum AttackVector {
    /// An outsider with network access to the nodes.
    External(fn(&Fixture, &StopSignal) -> CliResult<Tally>),
    /// An outsider or an ordinary user, with preparations that are not measured.
    Prepared(fn(&Fixture) -> CliResult<Box<AttackFn<'_>>>),
    /// An attacker who has compromised a cluster member.
    CompromisedMember,
}

/// An attack.
pub struct Attack {
    /// Name used with `--only`.
    pub name: &'static str,
    /// Human-readable title.
    pub title: &'static str,
    /// Description of the defence and its limits.
    pub defence: &'static str,
    /// How the attack is carried out.
    pub vector: AttackVector,
}

/// Name of the attack whose connections are monitored throughout the drill.
pub const SLOW: &str = "slow";

/// All attacks. The last one takes a node offline temporarily.
pub static ALL: [Attack; 29] = [
    Attack {
        name: "forge",
        title: "Forged payments",
        defence: "Every node verifies every signature, over all bytes of the payment, against the \
            author's keys in the ledger. Signatures are not malleable, and weak keys that \
            anyone could sign for are rejected. A validly signed payment from someone else's \
            wallet is recorded as failed and moves no money.",
        vector: AttackVector::External(forge::run),
    },
    Attack {
        name: "replay",
        title: "Replayed payments",
        defence: "The signed body includes the chain id, an expiry time and a salt, and its digest \
            is the transaction id. Every node remembers each id until it expires, so an id can \
            be used only once.",
        vector: AttackVector::External(replay::replay),
    },
    Attack {
        name: "reorder",
        title: "Reordered payments",
        defence: "The order of operations within a transaction is signed. The order of separate \
            transactions is not: a relay can make one fail by delivering it before the one \
            that funds it. That failure is permanent, and the payment must be signed again. \
            Put operations whose order matters in one transaction. Once transactions are in a \
            block, its header commits to their order.",
        vector: AttackVector::External(replay::reorder),
    },
    Attack {
        name: "double-spend",
        title: "Double spending",
        defence: "The leader orders all payments, whichever node receives them, and debits the \
            funds as soon as the first payment executes. The second is recorded as failed.",
        vector: AttackVector::External(replay::double_spend),
    },
    Attack {
        name: "oversized",
        title: "Oversized requests",
        defence: "A request is limited to 32 MiB and 65,536 transactions, and a transaction to 2 \
            MiB. An excessive Content-Length is refused before the body is read; a body \
            without one is counted as it arrives. All in-flight requests at a node share a \
            budget of an eighth of its memory, of which one client gets half.",
        vector: AttackVector::External(flood::oversized),
    },
    Attack {
        name: "malformed",
        title: "Malformed requests",
        defence: "A transaction has one canonical encoding, and the decoder bounds every length and \
            the nesting depth. Anything else is refused before any further processing.",
        vector: AttackVector::External(flood::malformed),
    },
    Attack {
        name: "expansion",
        title: "Requests that are 30 to 60 times larger once decoded",
        defence: "A transaction may take 48 MiB once decoded. The binary decoder meters that as it \
            reads, and JSON is measured before it is parsed.",
        vector: AttackVector::Prepared(expansion::large),
    },
    Attack {
        name: "dense-flood",
        title: "Many transactions of nulls at once",
        defence: "The most that a dense transaction can take is reserved from its client's share \
            of memory before it is decoded, which happens on the slow lane.",
        vector: AttackVector::Prepared(expansion::concurrent),
    },
    Attack {
        name: "dense-log",
        title: "Transactions of nulls that enter the log",
        defence: "Followers and readers apply the same limit as the leader, and hold only one \
            dense transaction in its decoded form at a time.",
        vector: AttackVector::Prepared(expansion::recorded),
    },
    Attack {
        name: SLOW,
        title: "Slow senders (Slowloris)",
        defence: "A slow connection costs the node some memory but no thread. The connection is \
            closed if the header takes more than 60 seconds or the body more than 30. The \
            notes on this attack show the observed timeouts.",
        vector: AttackVector::External(slow::senders),
    },
    Attack {
        name: "idle",
        title: "Thousands of idle connections",
        defence: "A new connection never waits. A client may hold 512 and a node 1,024; beyond \
            that, the client that holds most loses its idlest connection, and those that have \
            never made a successful request go first.",
        vector: AttackVector::External(slow::idle_connections),
    },
    Attack {
        name: "streams",
        title: "4,100 idle streams at the leader",
        defence: "Streams have a pool of their own, which takes no connection from requests. A \
            client may hold 256 of them. While many are open, each sends its events in \
            batches.",
        vector: AttackVector::External(streams::idle),
    },
    Attack {
        name: "abandoned-streams",
        title: "Streams and waits that the client abandons",
        defence: "A stream cannot start far beyond the newest block. Whatever a stream or a \
            request waits for, it ends when its client disconnects.",
        vector: AttackVector::External(streams::abandoned),
    },
    Attack {
        name: "unread",
        title: "Responses that are never read",
        defence: "A connection that accepts no data for 30 seconds is closed. Unread responses \
            hold no permit that others wait for, and share 32 MiB here; beyond that, the oldest of \
            the client that has most are dropped.",
        vector: AttackVector::External(streams::unread),
    },
    Attack {
        name: "large-queries",
        title: "Queries with the largest responses",
        defence: "These queries are allowed and are answered. A page is limited to 1,000 items \
            and a proof to 4,096 rows. Queries take fair turns on low-priority threads that \
            payments do not use.",
        vector: AttackVector::External(expensive::large_queries),
    },
    Attack {
        name: "conditions",
        title: "2,000 conditions on a whole table",
        defence: "Each transaction and block has a work budget. Requests take fair turns in the \
            sequencer, and expensive transactions get at most a quarter of its time while there \
            are payments.",
        vector: AttackVector::Prepared(quotas::conditions),
    },
    Attack {
        name: "schedules",
        title: "49,140 unfunded schedules",
        defence: "A user may have 256 active schedules. One that keeps failing backs off and \
            then stops, and an operator can cancel all of a user's schedules at once.",
        vector: AttackVector::Prepared(quotas::schedules),
    },
    Attack {
        name: "dropped-tables",
        title: "Tables that are filled and dropped",
        defence: "A user may have 64 tables, and a quota bounds the memory of its rows. The \
            ledger deletes the rows of a dropped table in small steps.",
        vector: AttackVector::External(quotas::dropped_tables),
    },
    Attack {
        name: "dust",
        title: "Dust in 4,100 tokens",
        defence: "A user may create 32 tokens, so the operator created these for the attacker. A \
            wallet's balances and its proof come in pages, each complete for a range of \
            tokens.",
        vector: AttackVector::Prepared(quotas::dust),
    },
    Attack {
        name: "log-growth",
        title: "Large transactions that fail or do nothing",
        defence: "They count against their author's log budget, here 1 MiB an hour, and beyond it \
            are refused without a trace. Only those who need it may send more than 2 MiB of \
            evidence. In the other attacks, the attacker's budget has no limit.",
        vector: AttackVector::External(log_growth::run),
    },
    Attack {
        name: "suspension",
        title: "A flood of valid payments, until its user is suspended",
        defence: "Requests take fair turns, the smallest first. Once an operator has suspended \
            the user, its transactions are refused before their signatures are verified.",
        vector: AttackVector::Prepared(quotas::suspension),
    },
    Attack {
        name: "wrong-keys",
        title: "Guessed API keys",
        defence: "Keys are too long to be guessed. After 200 failures, an address gets its \
            refusals slowly, and an alert names it.",
        vector: AttackVector::External(logins::wrong_keys),
    },
    Attack {
        name: "revoked-key",
        title: "A key that was revoked at one member, after an old credentials file came back",
        defence: "Members and gateways replicate the credentials, and merge each file into what \
            they know. No copy lifts a revocation.",
        vector: AttackVector::Prepared(super::revoked_key::prepare),
    },
    Attack {
        name: "log-flood",
        title: "Anonymous requests that flood the access log",
        defence: "Callers who have proven no identity are counted, and get one line every ten \
            seconds together. An alert names the address. The node under attack was a separate \
            one on the same machine.",
        vector: AttackVector::Prepared(super::log_flood::sign_ins),
    },
    Attack {
        name: "sql-logins",
        title: "900 password guesses on connections opened in advance",
        defence: "A password is checked and its failure counted in one step, so after three \
            failures the remaining connections are refused unchecked. At most 512 connections \
            may wait to log in. The SQL server under attack was that of a separate node on the \
            same machine.",
        vector: AttackVector::Prepared(logins::sql_passwords),
    },
    Attack {
        name: "signatures",
        title: "Signatures that are expensive to verify",
        defence: "A signature must be verified before it can be refused, but other requests do \
            not wait for that. Jobs with expensive signatures or keys go to a slow lane with its \
            own low-priority threads. Malformed, expired and duplicate transactions are refused \
            before verification.",
        vector: AttackVector::External(expensive::signatures),
    },
    Attack {
        name: "bad-signatures",
        title: "60,000 bad signatures in a request",
        defence: "Requests are verified in small jobs that take fair turns, and only connections \
            with a good record share a batch. After 1,024 failures the rest of a request is \
            refused unverified, and after 16 on the same client's further connections.",
        vector: AttackVector::Prepared(expensive::bad_signatures),
    },
    Attack {
        name: "cluster-port",
        title: "Unauthenticated peers on the cluster port",
        defence: "Nodes communicate only after mutual authentication with keys listed in the \
            ledger. A handshake times out after 3 seconds, and at most 256 may be in flight. A \
            further one evicts the oldest, those from members' addresses last, so a recovering \
            node can still connect.",
        vector: AttackVector::External(cluster_port::unauthenticated_peers),
    },
    Attack {
        name: "equivocate",
        title: "An equivocating member",
        defence: "The vote key is held by a separate process, the sentinel, which persists what it \
            signs before signing: one header per height, and one block per term and height. If \
            a stolen key bypasses the sentinel, two conflicting votes prove the equivocation: \
            the other members record them in the ledger, and the member is quarantined until \
            governors readmit it. This attack used real processes and sockets: the member's \
            node was killed, and the drill impersonated it.",
        vector: AttackVector::CompromisedMember,
    },
];

/// Returns the attacks with the given names, or all of them if `names` is empty.
pub fn select(names: &[String]) -> CliResult<Vec<&'static Attack>> {
    let known = |name: &&String| ALL.iter().any(|attack| attack.name == name.as_str());
    if let Some(unknown) = names.iter().find(|name| !known(name)) {
        let all = ALL.iter().map(|attack| attack.name).collect::<Vec<_>>().join(", ");
        return Err(CliError::usage(format!("unknown attack '{unknown}'; choose from {all}")));
    }
    let is_chosen =
        |attack: &&Attack| names.is_empty() || names.iter().any(|name| name == attack.name);
    Ok(ALL.iter().filter(is_chosen).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attacks_are_chosen_by_name() {
        assert_eq!(select(&[]).expect("all").len(), ALL.len());
        let one = select(&["replay".to_owned()]).expect("known");
        assert_eq!(one.iter().map(|attack| attack.name).collect::<Vec<_>>(), ["replay"]);
        assert!(select(&["rob a bank".to_owned()]).is_err());
        for attack in &ALL {
            assert!(
                super::super::HELP.contains(attack.name),
                "the help text must list {}",
                attack.name
            );
        }
    }
}
