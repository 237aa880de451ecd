//! Agent resolution: decides between which two banks of the arrangement an ISO 20022 payment
//! settles.
//!
//! It settles between the instructing and the instructed agent. If a message omits one, the
//! business application header names it, or else the payment chain does. A stated agent that is not
//! in the arrangement is refused, never replaced by the next one in the chain.

use crate::config::{Arrangement, PeerInfo};
use crate::files::EntryError;
use kanjo_bank_files::interbank::Agents;
use kanjo_bank_files::iso20022::{Agent, is_bic};
use kanjo_netting::Party;

/// Length of a BIC without its branch.
const INSTITUTION_CHARS: usize = 8;

/// Returns the payer and the payee.
pub(crate) fn resolve(agents: &Agents, all: &Arrangement) -> Result<(Party, Party), EntryError> {
    let (sender, receiver) = (agents.sender.as_ref(), agents.receiver.as_ref());
    let payer = match stated("instructing agent", &agents.instructing, sender, all)? {
        Some(payer) => payer,
        None => bank(sender.or(agents.origin.as_ref()), "instructing agent", all)?,
    };
    if let Some(payee) = stated("instructed agent", &agents.instructed, receiver, all)? {
        return Ok((payer, payee));
    }
    let is_clearing_system =
        |agent: &Agent| agents.is_cleared && find(agent, all).is_ok_and(|bank| bank.is_none());
    let is_payer = |agent: &Agent| find(agent, all) == Ok(Some(payer));
    let passed = agents.intermediaries.iter().rposition(is_payer).map_or(0, |place| place + 1);
    let next = agents.intermediaries.get(passed).or(agents.destination.as_ref());
    let payee = receiver.filter(|receiver| !is_clearing_system(receiver)).or(next);
    Ok((payer, bank(payee, "instructed agent", all)?))
}

/// Returns the bank that a message states for a role, unless the message contradicts itself. The
/// header may name an outsider, such as a clearing system or a service bureau.
fn stated(
    role: &'static str,
    agents: &[Agent],
    in_header: Option<&Agent>,
    all: &Arrangement,
) -> Result<Option<Party>, EntryError> {
    let Some((first, others)) = agents.split_first() else { return Ok(None) };
    let party = bank(Some(first), role, all)?;
    let in_header = in_header.filter(|agent| matches!(find(agent, all), Ok(Some(_))));
    match others.iter().chain(in_header).find(|other| find(other, all) != Ok(Some(party))) {
        Some(other) => Err(EntryError::TwoAgents(role, first.to_string(), other.to_string())),
        None => Ok(Some(party)),
    }
}

fn bank(agent: Option<&Agent>, role: &'static str, all: &Arrangement) -> Result<Party, EntryError> {
    let agent = agent.ok_or(EntryError::NoAgent(role))?;
    find(agent, all)?.ok_or_else(|| EntryError::UnknownAgent(role, agent.to_string()))
}

/// Finds the bank that all known codes of an agent point to.
fn find(agent: &Agent, all: &Arrangement) -> Result<Option<Party>, EntryError> {
    let cards = || (0..).map(Party).zip(&all.banks);
    let members: Vec<_> = cards().filter(|(_, card)| has_member_id(card, agent)).collect();
    let by_bic = agent.bic.as_deref().and_then(|bic| find_bic(bic, all));
    let has_other_bic = |card: &PeerInfo| agent.bic.is_some() && card.bic.is_some();
    match (by_bic, members.as_slice()) {
        (found, []) => Ok(found),
        (Some(party), _) if members.iter().any(|(member, _)| *member == party) => Ok(Some(party)),
        (None, [(party, card)]) if !has_other_bic(card) => Ok(Some(*party)),
        _ => Err(EntryError::AmbiguousAgent(agent.to_string())),
    }
}

/// Finds the bank with this BIC or, for a branch without a card of its own, its head office.
pub(crate) fn find_bic(bic: &str, all: &Arrangement) -> Option<Party> {
    let bic = Some(bic.to_ascii_uppercase()).filter(|bic| is_bic(bic))?;
    let exact = |bic: &str| {
        let is = |card: &PeerInfo| {
            let own = card.bic.as_deref().unwrap_or_default().trim().to_ascii_uppercase();
            own == bic || own.strip_suffix("XXX") == Some(bic)
        };
        (0..).map(Party).zip(&all.banks).find(|(_, card)| is(card)).map(|(party, _)| party)
    };
    exact(&bic).or_else(|| exact(bic.get(..INSTITUTION_CHARS)?))
}

fn has_member_id(card: &PeerInfo, agent: &Agent) -> bool {
    let (Some(id), system) = (agent.member_id.as_deref(), agent.clearing_system.as_deref()) else {
        return false;
    };
    // A Zengin code is four digits for the bank, and optionally three for the branch.
    let zengin_bank = id.get(..4).filter(|_| system == Some("JPZGN") && id.len() == 7);
    // Some clearing systems use BICs as member ids.
    card.member_ids.iter().chain(&card.bic).any(|own| {
        let (own_system, own) = own.split_once(':').map_or((None, &**own), |(a, b)| (Some(a), b));
        let is_same_system = own_system.zip(system).is_none_or(|(a, b)| a.eq_ignore_ascii_case(b));
        is_same_system && (own.eq_ignore_ascii_case(id) || Some(own) == zengin_bank)
    })
}
