/** A line of the passbook. Its amounts are proven; names and the present status are the node's word. */

import { bookedBalance, isBooked, type JournalLine, type ledger, type VerifiedStatement } from "@kanjo/sdk";
import { ArrowDownLeft, ArrowUpRight, Clock } from "lucide-react";
import { Link } from "react-router";
import { useCommon } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import { Amount, BalanceAmount, PostingNotes, SafeText, Time, walletOf } from "@/components/values";
import { useOwner } from "./account";
import { ShortParty } from "./names";
import { useT } from "./parts";

const RETURNED = ["partly_refunded", "refunded", "partly_reversed", "reversed"] as const;
const WITH_RECEIPT: ledger.PostingKind[] = [
  "payment",
  "capture",
  "schedule",
  "bundle",
  "netting",
  "order",
  "split",
  "refund",
];

/** Returns the status of each payment of a statement that has since been refunded or reversed. */
export function useReturns({ wallet, token, from_ms: since, to_ms: until }: VerifiedStatement, version: number) {
  return useLedger(["phone", "returns", wallet, token, since, version], async (kanjo, options) => {
    const found = new Map<ledger.PaymentId, ledger.PaymentStatus>();
    for (const status of RETURNED) {
      for await (const { id } of kanjo.payments({ wallet, token, status, since, until, ...options }))
        found.set(id, status);
    }
    return found;
  });
}

interface Props {
  line: JournalLine;
  /** The version of the balance. A hold is read again when it changes. */
  version: number;
  returns?: Map<ledger.PaymentId, ledger.PaymentStatus>;
  hasBalance: boolean;
}

export function Line({
  line: { transaction, number, posting, side, time_ms, after },
  version,
  returns,
  hasBalance,
}: Props) {
  const [t, common, { wallet }, isCredit] = [useT(), useCommon(), useOwner(), side === "credit"];
  const [booked, Arrow, { token, item }] = [isBooked(posting), isCredit ? ArrowDownLeft : ArrowUpRight, posting];
  const holdId = !booked && item && "pending" in item ? item.pending : null;
  const { data: hold } = useLedger(
    ["phone", "hold", holdId, version],
    (kanjo, options) => kanjo.hold(holdId!, options),
    {
      enabled: !!holdId,
    },
  );
  const other = booked ? walletOf(isCredit ? posting.from : posting.to) : hold?.to;
  const payment = booked && other && WITH_RECEIPT.includes(posting.kind) ? `${transaction}-${number}` : null;
  const status = payment ? returns?.get(payment) : posting.kind === "hold" && hold?.status;
  const receipt = payment ?? holdId;
  const kind =
    posting.kind === "payment"
      ? t(isCredit ? "kinds.received" : "kinds.paid")
      : t.or(`kinds.${posting.kind}`, posting.kind);
  return (
    <li className="row">
      <span className="badge" data-good={(booked && isCredit) || undefined}>
        {booked ? <Arrow size={18} /> : <Clock size={18} />}
      </span>
      <span className="grow">
        {/* A payer writes the reference, so it never stands in for the kind or the name. */}
        <strong>
          {receipt ? (
            <Link className="row-link" to={`/wallet/receipts/${receipt}`}>
              {kind}
            </Link>
          ) : (
            kind
          )}{" "}
          {other && other !== wallet && posting.kind !== "fee" && <ShortParty wallet={other} />}
        </strong>
        {posting.reference && (
          <small>
            <SafeText>{posting.reference}</SafeText>
          </small>
        )}
        <PostingNotes posting={posting} />
        {status === "held" && hold ? (
          <small className="status">
            {t("passbook.remaining")} <Amount units={hold.remaining_minor} token={token} />
          </small>
        ) : (
          status && (
            <small className="status">{t("passbook.reported", { status: common(`payment.statuses.${status}`) })}</small>
          )
        )}
        <small>
          <Time ms={time_ms} />
        </small>
      </span>
      {booked ? (
        <span className="end">
          <Amount units={isCredit ? posting.amount_minor : -posting.amount_minor} token={token} signed />
          {hasBalance && (
            <small>
              <BalanceAmount units={bookedBalance(after)} {...{ wallet, token }} />
            </small>
          )}
        </span>
      ) : (
        <span className="end dimmed">
          <Amount units={posting.amount_minor} token={token} />
          <small>{t("passbook.notBooked")}</small>
        </span>
      )}
    </li>
  );
}
