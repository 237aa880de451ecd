//! Plans that pay into pools of money: a confidential netting and a bridge's escrow. Each does the
//! next step that the state allows, starting with the creation of the pool.

use super::run::Run;
use super::{Plan, SECOND_MS};
use crate::common::rules::records;
use kanjo_types::bridge::{BridgeLimits, BridgeOperation, BridgeSigners};
use kanjo_types::netting::{NettingMember, NettingTimeouts};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Address, Amount, Hash, Operation, Record, TokenId, UserId};

/// The token that can be frozen, and has no fee or limits.
const NETTED: TokenId = TokenId(4);
/// The first users are the members.
const MEMBERS: u8 = 3;

impl Run {
    pub fn netting(&self, plan: &Plan) -> (Operation, Vec<UserId>) {
        let Some(Record::Netting(netting)) = records(&self.chain.ledger, Table::Nettings).next()
        else {
            let member = |number: u8| NettingMember {
                user: self.user(number),
                key: self.key_sets[usize::from(number)][0].access.keys()[0],
                agreement_key: [number + 1; 32],
            };
            let members = (0..MEMBERS).map(member).collect();
            let timeouts = NettingTimeouts { gathering_ms: 1, proving_ms: 1, round_ms: SECOND_MS };
            let (token, context) = (NETTED, Hash::ZERO);
            return (
                Operation::CreateNetting { token, context, members, timeouts },
                vec![self.user(0)],
            );
        };
        let (user, amount) = (plan.from % MEMBERS, Amount(plan.amount));
        let (netting, member, from) = (netting.id, user.into(), self.wallet(user, plan.pick));
        (Operation::PayIntoNetting { netting, member, from, amount }, vec![self.user(user)])
    }

    pub fn bridge(&self, plan: &Plan, token: TokenId) -> (Operation, Vec<UserId>) {
        let ledger = &self.chain.ledger;
        let Some(Record::Bridge(bridge)) = records(ledger, Table::Bridges).next() else {
            let signers = BridgeSigners { addresses: vec![Address([1; 20])], threshold: 1 };
            let (name, contract) = ("main".to_owned(), Address([2; 20]));
            let register = BridgeOperation::Register { name, chain_id: 1, contract, signers };
            return (register.into(), vec![self.user(0)]);
        };
        let bridge = bridge.id;
        if ledger.auxiliary(Table::BridgeTokens).get(&RowKey::bridge_token(bridge, token)).is_none()
        {
            let limits = BridgeLimits { daily: Amount(200), minimum: Amount(1) };
            return (BridgeOperation::Allow { bridge, token, limits }.into(), vec![self.user(0)]);
        }
        let (from, to, amount) =
            (self.wallet(plan.from, plan.pick), Address([3; 20]), Amount(plan.amount));
        let send = BridgeOperation::Send { bridge, token, from, to, amount, timeout_s: 60 };
        (send.into(), vec![self.user(plan.from)])
    }
}
