//! All attacks, in the order in which they are made, and what stops each.

use super::scene::Scene;
use super::tally::{Tally, Until};
use super::{costly, flood, forge, links, replay, slow};
use crate::fail::{Done, Fail};

/// Who attacks.
pub enum Means {
    /// Anybody who reaches the nodes.
    Outside(fn(&Scene, &Until) -> Done<Tally>),
    /// Whoever has taken over a member of the cluster.
    Member,
}

/// An attack.
pub struct Attack {
    /// Its name.
    pub name: &'static str,
    /// What it is, for people.
    pub title: &'static str,
    /// What stops or bounds it, and where that ends.
    pub stopped_by: &'static str,
    /// How it is made.
    pub means: Means,
}

/// The attack for which connections are watched through the whole drill.
pub const SLOW: &str = "slow";

/// Every attack. The last one takes a node away for a while.
pub static ALL: [Attack; 12] = [
    Attack {
        name: "forge",
        title: "Forged payments",
        stopped_by: "Every node checks every signature against the keys that the ledger has for \
            the author, over all bytes of the payment. A signature has one valid form, and keys \
            for which anybody could sign are not let in. Who signs rightly for somebody else's \
            wallet is recorded as having tried, and moves nothing.",
        means: Means::Outside(forge::run),
    },
    Attack {
        name: "replay",
        title: "Real payments, sent again",
        stopped_by: "What is signed names the ledger, the end of its validity and a number, and \
            its digest is its id. The ledger remembers every id until it has expired, on all nodes \
            alike, so an id is good once.",
        means: Means::Outside(replay::replay),
    },
    Attack {
        name: "reorder",
        title: "Real payments, in another order",
        stopped_by: "The order of operations in a transaction is signed. That of separate \
            transactions is not: whoever carries them can make one fail by bringing it before its \
            money, and then it has failed for good and must be signed anew. What must keep its \
            order belongs in one transaction. Once in a block, the order is in its header.",
        means: Means::Outside(replay::reorder),
    },
    Attack {
        name: "double-spend",
        title: "The same money, spent twice",
        stopped_by: "One node orders all payments, whichever node they come to, and the money is \
            gone for the second payment as soon as the first is executed. The second is recorded \
            as failed.",
        means: Means::Outside(replay::spend_twice),
    },
    Attack {
        name: "oversized",
        title: "Requests that are too large",
        stopped_by: "A request has 32 MiB at most and 65,536 transactions, a transaction 2 MiB. \
            What is announced is refused before it comes; what is not announced is counted while \
            it comes. All requests under way at a node share 512 MiB.",
        means: Means::Outside(flood::oversized),
    },
    Attack {
        name: "malformed",
        title: "Requests that make no sense",
        stopped_by: "There is one valid encoding of a transaction, read with a bound on every \
            length and on how deep texts are nested. Whatever differs is refused before anything \
            else is looked at.",
        means: Means::Outside(flood::malformed),
    },
    Attack {
        name: SLOW,
        title: "Slow senders",
        stopped_by: "A slow connection costs the node some memory and no thread. A header may take \
            60 seconds, a body 30; then the connection is closed. Whether that is so is said in the \
            notes to this attack.",
        means: Means::Outside(slow::senders),
    },
    Attack {
        name: "silent",
        title: "Silent connections by the hundred",
        stopped_by: "A silent connection costs the node some memory and no thread, and is closed \
            after 60 seconds. A node holds 4,096 at most: whoever opens that many again and again \
            keeps newcomers waiting. A gateway gives one address half of its places at most, so \
            where strangers come, let them come through gateways.",
        means: Means::Outside(slow::silent),
    },
    Attack {
        name: "signatures",
        title: "Signatures that are dear to check",
        stopped_by: "A signature must be checked to be refused, but nobody else waits for that: \
            requests full of dear signatures or keys are checked by threads of their own, which \
            share the processor with all others, and what may wait for them is bounded. What is \
            malformed, expired or used is refused before.",
        means: Means::Outside(costly::signatures),
    },
    Attack {
        name: "look-ups",
        title: "The longest answers there are",
        stopped_by: "These questions are permitted, and are answered. A page has 1,000 items at \
            most and a proof 4,096 rows; the log is read by threads that payments don't need.",
        means: Means::Outside(costly::look_ups),
    },
    Attack {
        name: "links",
        title: "Strangers at the port of the nodes",
        stopped_by: "Nodes speak to each other only after both have proven keys that the ledger \
            names. A handshake has 3 seconds, and 64 may be under way; more are turned away. Links \
            that stand are not affected, but a node that was away would find it hard to come back \
            while this lasts: these ports belong behind a packet filter.",
        means: Means::Outside(links::strangers),
    },
    Attack {
        name: "equivocate",
        title: "A member that says two things",
        stopped_by: "The vote key is held by a process of its own, the sentinel, which writes down \
            what it signs before it signs: one header for a height, one block for a term and \
            height. Past the sentinel, with a stolen key, two votes are proof of guilt: the others \
            put them into the ledger, and the member has no vote until governors give it back. All \
            of this met real processes over real sockets: the member's node was killed, and this \
            program spoke in its place.",
        means: Means::Member,
    },
];

/// The attacks with these names; all when none is named.
pub fn chosen(names: &[String]) -> Done<Vec<&'static Attack>> {
    let known = |name: &&String| ALL.iter().any(|attack| attack.name == name.as_str());
    if let Some(unknown) = names.iter().find(|name| !known(name)) {
        let all = ALL.iter().map(|attack| attack.name).collect::<Vec<_>>().join(", ");
        return Err(Fail::usage(format!("there is no attack '{unknown}'; there are {all}")));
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
        assert_eq!(chosen(&[]).expect("all").len(), ALL.len());
        let one = chosen(&["replay".to_owned()]).expect("known");
        assert_eq!(one.iter().map(|attack| attack.name).collect::<Vec<_>>(), ["replay"]);
        assert!(chosen(&["rob a bank".to_owned()]).is_err());
        for attack in &ALL {
            assert!(super::super::HELP.contains(attack.name), "{} is in the help", attack.name);
        }
    }
}
