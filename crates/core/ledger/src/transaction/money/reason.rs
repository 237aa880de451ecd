//! The reasons for which money moves, and the one table of the rules that apply to each.
//!
//! `docs/reference/money-rules.md` shows this table to compliance officers, and a test keeps the
//! two equal. A new reason does not compile until it states every rule, and a new rule does not
//! compile until every reason states it.

/// How a rule treats the movements of one reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// It applies.
    Yes,
    /// The movement is exempt.
    No,
    /// Not applicable: the movement has no such party, or its token cannot have this rule.
    Na,
    /// Of suspension: the payer must sign, and a suspended user's signature is refused.
    Sign,
    /// It was applied when the money was put on hold.
    Held,
    /// Of a closed payee: the movement reopens the wallet.
    Open,
    /// It applies to the zone wallet and to its home wallet.
    Both,
    /// It cannot be applied to a hidden amount, so the movement is refused if it would apply.
    Deny,
    /// It applies to the sum of the operation's movements.
    Sum,
    /// Of a frozen payee: the movement is exempt if a freeze also keeps the money from leaving.
    Kept,
    /// Of the payee's bank: the money goes back to the bank from which the payment came.
    Back,
    /// It was applied to the payer on its own ledger.
    Sent,
}

impl Rule {
    /// Returns whether [`move_money`](crate::transaction::Transaction::move_money) checks it.
    pub(super) fn applies(self) -> bool {
        match self {
            Self::Yes | Self::Both | Self::Kept | Self::Sent => true,
            Self::No
            | Self::Na
            | Self::Sign
            | Self::Held
            | Self::Open
            | Self::Deny
            | Self::Sum
            | Self::Back => false,
        }
    }
}

/// One row of the table. The rules are checked in the order of these fields.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rules {
    /// The payee is paid in the token of its own bank.
    pub payee_bank: Rule,
    /// The payer's owner is not suspended.
    pub suspension: Rule,
    /// The payer is neither closed nor a zone wallet, and the token is no mirror.
    pub payer_open: Rule,
    /// The same for the payee.
    pub payee_open: Rule,
    /// No freeze of the token, the payer or its owner stops outgoing money.
    pub payer_freeze: Rule,
    /// No freeze of the token, the payee or its owner stops incoming money.
    pub payee_freeze: Rule,
    /// The agent or spender who moves the payer's money is neither frozen nor suspended, and the
    /// sender of a contract call is not frozen.
    pub delegate: Rule,
    /// The payee is on the token's allow list.
    pub allow_list: Rule,
    /// The payer owes no claim.
    pub claims: Rule,
    /// The amount is within the payer's limits per payment and per day, and counts for the day.
    pub payment_limits: Rule,
    /// The payer pays the token's fee.
    pub fee: Rule,
    /// The payer keeps its floor, and may use its credit line.
    pub terms: Rule,
    /// The payee stays within its balance limit.
    pub balance_limit: Rule,
}

macro_rules! reasons {
    ($(#[doc = $description:literal] $reason:ident: $($rule:ident)+;)+) => {
        /// Why money moves, which decides the rules that apply.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum MoveReason {
            $(#[doc = $description] $reason,)+
        }

        impl MoveReason {
            #[cfg(test)]
            pub(super) const ALL: &[(Self, &str)] = &[$((Self::$reason, $description)),+];

            pub(super) fn row(self) -> [Rule; 13] {
                match self {
                    $(Self::$reason => [$(Rule::$rule),+],)+
                }
            }
        }
    };
}

reasons! {
    //                           open      freeze
    //                 bank susp from to   from to   dele list clms lims fee  term bal
    /// Transfer, part of a split, or payment of a request
    Transfer:          Yes  Sign Yes  Yes  Yes  Yes  Na   Yes  Yes  Yes  Yes  Yes  Yes;
    /// Payment of a bundle
    Bundle:            Yes  Yes  Yes  Yes  Yes  Yes  Na   Yes  Yes  Yes  Yes  Yes  Yes;
    /// Scheduled payment, also when it is settled from the queue
    Schedule:          Yes  Yes  Yes  Yes  Yes  Yes  Na   Yes  Yes  Yes  Yes  Yes  Yes;
    /// Payment by a contract, or under an allowance
    Contract:          Yes  Yes  Yes  Yes  Yes  Yes  Yes  Yes  Yes  Yes  Yes  Yes  Yes;
    /// Refund
    Refund:            Back Sign Yes  Yes  Yes  Yes  Na   Yes  Yes  No   No   Yes  Yes;
    /// Refund of an order, between zone wallets or to one
    OrderRefund:       Back Sign Yes  Yes  Both Both Na   Yes  Both No   No   Yes  Yes;
    /// Booking, such as a loan, a write-off, a correction or interest
    Booking:           No   Yes  Yes  Open Yes  Kept Na   No   Yes  No   No   No   No;
    /// Interest on a debt, which needs no signature of the debtor
    DebtInterest:      No   No   No   Open No   Kept Na   No   No   No   No   No   No;
    /// Hold, or its increase
    Hold:              Yes  Sign Yes  Yes  Yes  Yes  Na   Yes  Yes  Yes  Yes  Yes  No;
    /// Increase of a hold within its tolerance, for a capture above it
    Tolerance:         Yes  Yes  Yes  Yes  Yes  Yes  Yes  Yes  Yes  Yes  Yes  Yes  Yes;
    /// Capture of a hold
    Capture:           Yes  Held Held Yes  Yes  Yes  Yes  Yes  Held Held Held Held Yes;
    /// Release of a hold, of prefunding, or of what an order holds
    Release:           Na   No   Na   Na   No   No   No   No   No   No   No   Na   Na;
    /// Issuance
    Issue:             No   Na   Na   Yes  Na   Yes  Na   Yes  Na   Na   Na   Na   Yes;
    /// Redemption
    Redeem:            Na   Sign Yes  Na   Yes  Na   Na   Na   Yes  No   No   Yes  Na;
    /// Redemption that completes an approved proposal
    ApprovedRedeem:    Na   Yes  Yes  Na   Yes  Na   Na   Na   Yes  No   No   Yes  Na;
    /// Imported entry
    Import:            No   No   Yes  Yes  Yes  Yes  Na   Yes  Yes  No   No   Sum  Sum;
    /// History that is carried from another Kanjo ledger, whose rules it has passed
    Carried:           No   No   No   No   No   No   Na   No   No   No   No   No   No;
    /// Settlement between two banks
    Settlement:        No   Yes  Yes  Yes  Yes  Yes  Na   Yes  Yes  Yes  Yes  Yes  Yes;
    /// Prefunding of a bank's debt to another
    Prefunding:        Na   Sign Yes  Na   Yes  Na   Na   Na   Na   Na   Na   Yes  Na;
    /// Settlement from prefunding
    PrefundingDraw:    No   Held Held Yes  Yes  Yes  Na   Yes  Na   Yes  Yes  Held Yes;
    /// Reversal, its reinstatement, or settlement of its claim
    Reversal:          Back No   No   Open No   No   Na   No   No   No   No   No   No;
    /// Seizure
    Seizure:           No   No   No   Yes  No   No   Na   Yes  No   No   No   No   No;
    /// Payment into a netting
    IntoNetting:       Na   Sign Yes  Na   Yes  No   Na   Na   Yes  Deny Deny Yes  Deny;
    /// Settlement of a netting, in which each member is both payer and payee
    NettingSettlement: No   Yes  No   No   Yes  Yes  Na   Yes  Yes  Deny Deny Na   Deny;
    /// Payment out of a netting, to the member's own wallet
    OutOfNetting:      No   Sign Na   Open No   Yes  Na   Yes  Na   No   No   Na   Yes;
    /// Closing of an account in a wound-down netting, to the member's own wallet
    NettingClosure:    No   No   Na   Open No   No   Na   No   Na   No   No   Na   No;
    /// Transfer into a bridge's escrow, or cover of its shortfall
    BridgeOutbound:    Na   Sign Yes  Na   Yes  Yes  Na   No   Yes  Yes  Yes  Yes  No;
    /// Transfer that arrives over a bridge
    BridgeInbound:     No   Na   Na   Yes  Yes  Yes  Na   Yes  Na   No   No   Na   Yes;
    /// Return of a refused outbound transfer
    BridgeRefund:      No   Na   Na   Open No   No   Na   No   Na   No   No   Na   Yes;
    /// Redemption of a guest token that has left, or its return to the escrow after a fork
    BridgeOutcome:     Na   Na   Na   Na   No   No   Na   Na   Na   No   No   Na   Na;
    /// Charge of a zone wallet
    ZoneCharge:        No   Sign Yes  Na   Yes  Yes  Na   No   Yes  No   No   Yes  Yes;
    /// Recall from a zone wallet
    ZoneRecall:        No   Sign Na   Open Yes  Yes  Na   No   Yes  No   No   Na   Yes;
    /// Settlement of an order in the financial zone
    OrderSettlement:   Yes  Yes  Yes  Yes  Both Both Yes  Yes  Both Yes  Yes  Na   Yes;
    /// Hold of an order's goods in a business zone
    GoodsHold:         No   Sign Yes  Yes  Yes  Yes  Na   Yes  Yes  Yes  Yes  Yes  Yes;
    /// Delivery of an order's goods
    GoodsDelivery:     No   Held Held Open Held Held Na   Held Held Held Held Held Held;
    /// Hold of an order's mirror money
    MirrorHold:        Na   Yes  Na   No   Na   Na   Yes  Na   Na   Na   Na   Na   Na;
    /// Mirror money that follows a sync or a settled order
    MirrorUpdate:      Na   No   Na   Open Na   Na   Na   Na   Na   Na   Na   Na   Na;
    /// Arrival from another ledger, of a payment, a refund or an issuance
    Arrival:           Na   Sent Sent Yes  Sent Yes  Sent Yes  Sent Sent Sent Sent Yes;
    /// Return from another ledger, of a payment that it has refused, and of the fee
    Return:            Na   No   No   Open No   No   Na   No   No   No   No   No   No;
}

impl MoveReason {
    /// Returns whether the payee can be on another ledger.
    pub(super) fn can_cross(self) -> bool {
        matches!(
            self,
            Self::Transfer
                | Self::Schedule
                | Self::Refund
                | Self::Capture
                | Self::Issue
                | Self::Redeem
                | Self::ApprovedRedeem
                | Self::Reversal
        )
    }

    pub(super) fn rules(self) -> Rules {
        let row = self.row();
        Rules {
            payee_bank: row[0],
            suspension: row[1],
            payer_open: row[2],
            payee_open: row[3],
            payer_freeze: row[4],
            payee_freeze: row[5],
            delegate: row[6],
            allow_list: row[7],
            claims: row[8],
            payment_limits: row[9],
            fee: row[10],
            terms: row[11],
            balance_limit: row[12],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn word(rule: Rule) -> &'static str {
        match rule {
            Rule::Yes => "yes",
            Rule::No => "**exempt**",
            Rule::Na => "–",
            Rule::Sign => "signer",
            Rule::Held => "at hold",
            Rule::Open => "**reopens**",
            Rule::Both => "both",
            Rule::Deny => "refused",
            Rule::Sum => "sum",
            Rule::Kept => "if spendable",
            Rule::Back => "as paid",
            Rule::Sent => "when sent",
        }
    }

    #[test]
    fn the_documentation_shows_this_table() {
        let line = |(reason, description): &(MoveReason, &str)| {
            format!("|{description} | {} |\n", reason.row().map(word).join(" | "))
        };
        let table: String = MoveReason::ALL.iter().map(line).collect();
        let page = include_str!("../../../../../../docs/reference/money-rules.md");
        assert!(
            page.contains(&format!("---|\n{table}\n")),
            "the page must have these rows:\n{table}"
        );
    }
}
