/** Previews the interest of a category's wallets, and pays it one page at a time. */

import { formatNumber } from "@/app/format";
import { Account, Amount, type Column, Columns, SafeText, SlicedTable } from "@/components";
import { type AccrualQuery, dueAccruals, type Kanjo, KanjoError, ledger, Token } from "@kanjo/sdk";
import { Checkbox, NativeSelect, Text } from "@mantine/core";
import { Party } from "../approvals/Review";
import { AmountInput, DateInput, type Draft, IdInput, SignedForm } from "../forms";
import { useT } from "../messages";
import { textOf } from "../shared";
import { CategorySelect, endOfMonth, MakeBlock } from "./shared";

const DAY_COUNTS = { act_365: "ACT/365", act_360: "ACT/360", act_act: "ACT/ACT", thirty_e_360: "30E/360" };
const ROUNDINGS = ["down", "half_up", "half_even", "up"] as const;
/** A percentage whose smallest unit is one part per million. */
const PERCENT = new Token(0, "%", 4);

async function firstDuePage(kanjo: Kanjo, query: AccrualQuery): Promise<ledger.AccrualPage> {
  for await (const page of kanjo.accruals(query)) if (dueAccruals(page).length > 0) return page;
  throw new KanjoError("nothing_due", "No interest is due.");
}

function Accruals({ page }: { page: ledger.AccrualPage }) {
  const t = useT();
  const columns: Column<ledger.Accrual>[] = [
    { header: t("review.wallet"), cell: (it) => <Account id={it.wallet} /> },
    { header: t("interest.accruedThrough"), wide: true, cell: (it) => it.accrued_through ?? "—" },
    { header: t("amount"), align: "end", cell: (it) => <Amount units={it.amount_minor} token={page.token} /> },
  ];
  return (
    <>
      <div>
        <SlicedTable
          label={t("books.tabs.interest")}
          columns={columns}
          rows={dueAccruals(page)}
          size={10}
          rowKey={(it) => it.wallet}
        />
      </div>
      {page.next_cursor !== null && <Text size="sm">{t("interest.more")}</Text>}
    </>
  );
}

export function Interest({ books }: { books: ledger.BooksView }) {
  const [t, last] = [useT(), endOfMonth(books.today, -1)];
  async function draftOf(kanjo: Kanjo, form: FormData): Promise<Draft> {
    const [category, counterparty] = [textOf(form, "category"), ledger.WalletId.parse(textOf(form, "counterparty"))];
    const accruals = await firstDuePage(kanjo, {
      token: books.token,
      category,
      side: ledger.Side.parse(form.get("side")),
      from: textOf(form, "from"),
      to: textOf(form, "to"),
      ratePpm: Number(PERCENT.amount(textOf(form, "rate")).units),
      dayCount: ledger.DayCount.parse(form.get("dayCount")),
      rounding: ledger.Rounding.parse(form.get("rounding")),
    });
    // The review shows what is signed, which is the node's page and not the form.
    const [{ token, side, terms }, due] = [accruals, dueAccruals(accruals)];
    const valueDate = form.has("isDated") && terms.period.last;
    return {
      facts: [
        [t("books.category"), <SafeText>{category}</SafeText>],
        [t("interest.side"), t(`interest.sides.${side}`)],
        [t("interest.period"), `${terms.period.first} – ${terms.period.last}`],
        [t("interest.rate"), `${terms.rate_ppm / 10_000}%`],
        [t("interest.dayCount"), DAY_COUNTS[terms.day_count]],
        [t("interest.rounding"), t(`interest.roundings.${terms.rounding}`)],
        [t("interest.valueDate"), valueDate || t("books.today")],
        [t(side === "credit" ? "review.takenFrom" : "review.paidTo"), <Party id={counterparty} />],
        [t("support.wallets"), formatNumber(due.length)],
        [t("interest.total"), <Amount units={due.reduce((sum, it) => sum + it.amount_minor, 0n)} token={token} />],
      ],
      details: <Accruals page={accruals} />,
      content: (it) => (valueDate ? it.valueDate(valueDate) : it).payInterest({ accruals, counterparty }),
    };
  }
  return (
    <div className="form-page">
      <SignedForm
        title={t("interest.title")}
        hint={t("interest.hint")}
        draftOf={draftOf}
        remedy={(error, retry) => <MakeBlock error={error} onDone={retry} />}
      >
        <Columns min={200}>
          <CategorySelect books={books} />
          <NativeSelect
            name="side"
            label={t("interest.side")}
            data={(["credit", "debit"] as const).map((value) => ({ value, label: t(`interest.sides.${value}`) }))}
          />
        </Columns>
        <Columns min={200}>
          <DateInput name="from" label={t("support.since")} defaultValue={`${last.slice(0, 8)}01`} required />
          <DateInput name="to" label={t("support.until")} defaultValue={last} max={books.today} required />
        </Columns>
        <Columns min={150}>
          <AmountInput name="rate" label={t("interest.rate")} rightSection="%" pattern="\d{1,5}(\.\d{1,4})?" required />
          <NativeSelect
            name="dayCount"
            label={t("interest.dayCount")}
            data={Object.entries(DAY_COUNTS).map(([value, label]) => ({ value, label }))}
          />
          <NativeSelect
            name="rounding"
            label={t("interest.rounding")}
            data={ROUNDINGS.map((value) => ({ value, label: t(`interest.roundings.${value}`) }))}
          />
        </Columns>
        <IdInput name="counterparty" label={t("interest.counterparty")} placeholder="kjw1…" />
        <Checkbox name="isDated" label={t("interest.isDated")} defaultChecked />
      </SignedForm>
    </div>
  );
}
