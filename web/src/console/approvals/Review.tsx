/** An action as an officer reviews it: proven values only, and ids in full. */

import { formatDuration, reveal } from "@/app/format";
import { useLanguage } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import { Amount, Facts, Height, Id, isForged, SafeText, Time, TokenSymbol } from "@/components";
import { type ledger, stringify } from "@kanjo/sdk";
import { Stack } from "@mantine/core";
import type { ReactNode } from "react";
import { useT } from "../messages";
import { type Dossier, partsOf, partyOf, proveName, type Reversed, transactionOf } from "./proofs";

const OPERATIONS_SHOWN = 5;

type Item = [string, ReactNode];

/** A user or wallet with its proven name. Anyone can choose any name, so the id is what counts. */
export function Party({ id, isShort }: { id: string; isShort?: boolean }) {
  const t = useT();
  const {
    data: name,
    error,
    isPending,
  } = useLedger(["proven-name", id], (kanjo, options) => proveName(kanjo, id, options), { immutable: true });
  return (
    <span className="party" aria-busy={isPending}>
      {isForged(error) && <strong className="bad">{t("review.forgedName")}</strong>}
      {name && (
        <strong>
          <SafeText>{name}</SafeText>
        </strong>
      )}
      <Id value={id} full={!isShort} />
    </span>
  );
}

const Parties = ({ ids }: { ids: string[] }) => ids.map((id) => <Party key={id} id={id} />);

/** Shows every field of a value that has no form of its own, so that nothing is approved unseen. */
const Fields = ({ value }: { value: unknown }) => (
  <pre className="excerpt mono">
    {JSON.stringify(JSON.parse(stringify(value)), null, 2)
      .split("\n")
      .map(reveal)
      .join("\n")}
  </pre>
);

function useTerms({ action, reversed }: Dossier): Item[] {
  const t = useT();
  const money = (units: bigint) => "token" in action && <Amount units={units} token={action.token} />;
  const target = (it: ledger.FreezeTarget): Item =>
    it === "token"
      ? [t("review.target"), <strong className="bad">{t("review.wholeToken")}</strong>]
      : "user" in it
        ? [t("review.user"), <Party id={it.user} />]
        : [t("review.wallet"), <Party id={it.wallet} />];
  const taking = (from: ledger.WalletId, to: ledger.WalletId, units: bigint): Item[] => [
    [t("amount"), money(units)],
    [t("review.takenFrom"), <Party id={from} />],
    [t("review.paidTo"), <Party id={to} />],
  ];
  switch (action.type) {
    case "freeze":
      return [
        target(action.target),
        [t("review.blocks"), t(`review.directions.${action.direction}`)],
        [
          t("review.until"),
          action.until_ms == null ? t("review.indefinitely") : <Time ms={action.until_ms} style="full" />,
        ],
      ];
    case "unfreeze":
      return [target(action.target), [t("review.freeze"), <Id value={action.freeze} />]];
    case "issue":
    case "redeem":
      return [target({ wallet: "to" in action ? action.to : action.from }), [t("amount"), money(action.amount_minor)]];
    case "set_terms":
      return [
        target(action),
        [t("review.approved"), t(action.approved ? "yes" : "no")],
        [t("review.class"), action.class ?? 0],
        [t("review.credit"), money(action.credit_minor ?? 0n)],
        [t("review.floor"), money(action.floor_minor ?? 0n)],
      ];
    case "set_role":
      return [
        [t("review.role"), t(`roles.${action.grant.role}`)],
        [t("review.holders"), <Parties ids={action.grant.holders} />],
        [t("review.threshold"), action.grant.threshold],
      ];
    case "set_policy":
      return [[t("review.policy"), <Fields value={action.policy} />]];
    case "recover":
      return [target(action), [t("review.newKeys"), <Fields value={action.access} />]];
    case "set_guardians":
      return [
        target(action),
        [t("review.holders"), <Parties ids={action.grant.holders} />],
        [t("review.threshold"), action.grant.threshold],
      ];
    case "audit":
      return [
        [t("review.block"), <Height value={action.height} />],
        [t("review.header"), <Id value={action.header} full />],
      ];
    case "book":
      return [
        [t("review.debited"), <Party id={action.from} />],
        [t("review.credited"), <Party id={action.to} />],
        [t("amount"), money(action.amount_minor)],
        [t("review.valueDate"), action.value_date ?? t("books.today")],
      ];
    case "close_period":
      return [
        [t("closing.through"), action.through],
        [t("trial.asOf"), <Height value={action.height} />],
        [t("closing.digest"), <Id value={action.trial_balance} full />],
      ];
    case "seize": {
      const terms = taking(action.from, action.to, action.amount_minor);
      if (!action.loss) return terms;
      const loss = "claim" in action.loss ? action.loss.claim : action.loss.payment;
      return [...terms, [t("review.loss"), <Id value={loss} to={null} full />]];
    }
    case "cancel_claim":
      return [[t("review.claim"), <Id value={action.claim} full />]];
    case "reverse":
    case "reinstate": {
      const postings = new Map(reversed.flatMap((it) => [...it.postings]));
      const isReversal = action.type === "reverse";
      const part = ({ payment, amount_minor: amount }: ledger.PaymentPart): Item[] => {
        if (amount == null) return [];
        const { from, to } = postings.get(payment)!;
        const [payer, payee] = [partyOf(from) ?? "", partyOf(to) ?? ""];
        return [
          ...(isReversal ? taking(payee, payer, amount) : taking(payer, payee, amount)),
          [t(isReversal ? "review.payment" : "review.reinstated"), <Id value={payment} to={null} full />],
        ];
      };
      const dated: Item[] = action.value_date ? [[t("review.valueDate"), action.value_date]] : [];
      const overdrawn = (action.overdraw ?? []).map((id): Item => [t("review.overdraw"), <Party id={id} />]);
      return [...partsOf(action).flatMap(part), ...dated, ...overdrawn];
    }
  }
}

/** What a transaction did, with the holds and requests that it names. */
function Operations({ operations }: { operations: ledger.Operation[] }) {
  const t = useT();
  const shown = operations.filter(({ type }) => !["require", "label", "parties"].includes(type));
  const itemOf = (it: ledger.Operation) => ("pending" in it ? it.pending : "request" in it && it.request);
  return (
    <>
      {shown.slice(0, OPERATIONS_SHOWN).map((it, index) => {
        const item = itemOf(it);
        return (
          <div key={index}>
            {t.or(`review.operations.${it.type}`, it.type)} {typeof item === "string" && <Id value={item} />}
          </div>
        );
      })}
      {shown.length > OPERATIONS_SHOWN && t("review.moreOperations", { number: shown.length - OPERATIONS_SHOWN })}
    </>
  );
}

/** Returns what postings have paid to each wallet, less what it has paid. */
function changesOf(postings: Iterable<ledger.Posting>) {
  const changes = new Map<string, { wallet: string; token: ledger.TokenId; units: bigint }>();
  for (const { token, from, to, amount_minor: amount } of postings) {
    const add = (wallet: string | undefined, units: bigint) =>
      wallet && changes.set(wallet, { wallet, token, units: (changes.get(wallet)?.units ?? 0n) + units });
    add(partyOf(from), -amount);
    add(partyOf(to), amount);
  }
  return [...changes.values()];
}

function ReversedTransaction({ reversed: { proof, postings }, title }: { reversed: Reversed; title: string }) {
  const [t, language, { record, transaction }] = [useT(), useLanguage(), proof.fact];
  const references = transaction.body.operations.flatMap((it) => ("reference" in it && it.reference) || []);
  return (
    <div className="reversed">
      <strong>{title}</strong>
      <Facts
        items={[
          [t("review.transaction"), <Id value={record.id} transaction full />],
          [t("review.content"), <Operations operations={transaction.body.operations} />],
          [
            t("time"),
            <>
              <Time ms={record.time_ms} style="full" />{" "}
              <span className="dimmed nowrap">
                ({t("ago", { time: formatDuration(Math.max(1000, Date.now() - record.time_ms), language) })})
              </span>
            </>,
          ],
          references.length > 0 && [
            t("reference"),
            <SafeText>{[...new Set(references)].slice(0, 5).join(" · ")}</SafeText>,
          ],
        ]}
      />
      <small className="dimmed">{t("review.moved")}</small>
      <ul>
        {changesOf(postings.values())
          .toSorted((a, b) => (a.units < b.units ? -1 : 1))
          .map(({ wallet, token, units }, index) => (
            <li key={wallet}>
              {index < 20 ? <Party id={wallet} isShort /> : <Id value={wallet} />}
              <Amount units={units} token={token} signed />
            </li>
          ))}
      </ul>
    </div>
  );
}

export function Review({ dossier }: { dossier: Dossier }) {
  const [t, terms, { action, reason, reversed }] = [useT(), useTerms(dossier), dossier];
  function kindOf({ proof }: Reversed) {
    if (action.type !== "reverse") return action.type === "seize" ? "loss" : "reinstated";
    const part = action.payments.find(({ payment }) => transactionOf(payment) === proof.fact.record.id);
    return !part ? "followed" : part.amount_minor == null ? "undone" : "partlyUndone";
  }
  return (
    <Stack>
      <Facts
        items={[
          [t("review.action"), <strong>{t(`actions.${action.type}`)}</strong>],
          "token" in action && [t("token"), <TokenSymbol token={action.token} />],
          ...terms,
          [t("review.reason"), <span className="mono">{reason.code}</span>],
          reason.reference && [t("review.case"), <SafeText>{reason.reference}</SafeText>],
        ]}
      />
      {reversed.map((it, index) => (
        <ReversedTransaction key={index} reversed={it} title={t(`review.${kindOf(it)}`)} />
      ))}
    </Stack>
  );
}
