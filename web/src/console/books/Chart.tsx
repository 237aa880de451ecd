/** The chart of categories, and the forms that extend it and classify wallets. */

import { type Column, Panel, SafeText, SlicedTable } from "@/components";
import { type Kanjo, ledger } from "@kanjo/sdk";
import { Badge, NativeSelect, Stack } from "@mantine/core";
import { Party } from "../approvals/Review";
import { DateInput, type Draft, IdInput, SignedForm } from "../forms";
import { useT } from "../messages";
import { textOf } from "../shared";
import { CategorySelect, ROWS_SHOWN, TreeName } from "./shared";

function Define({ token }: { token: ledger.TokenId }) {
  const t = useT();
  async function draftOf(_: Kanjo, form: FormData): Promise<Draft> {
    const [category, normalSide] = [textOf(form, "category"), ledger.Side.parse(form.get("side"))];
    return {
      facts: [
        [t("books.category"), <SafeText>{category}</SafeText>],
        [t("books.normalSide"), t(`trial.${normalSide}`)],
      ],
      content: (it) => it.defineCategory({ token, category, normalSide }),
    };
  }
  return (
    <SignedForm title={t("books.define")} hint={t("books.defineHint")} draftOf={draftOf}>
      <IdInput name="category" label={t("books.category")} placeholder="assets:loans" />
      <NativeSelect
        name="side"
        label={t("books.normalSide")}
        data={(["credit", "debit"] as const).map((value) => ({ value, label: t(`books.sides.${value}`) }))}
      />
    </SignedForm>
  );
}

function Classify({ books }: { books: ledger.BooksView }) {
  const t = useT();
  async function draftOf(_: Kanjo, form: FormData): Promise<Draft> {
    const [wallet, category] = [ledger.WalletId.parse(textOf(form, "wallet")), textOf(form, "category")];
    const since = textOf(form, "since") || undefined;
    return {
      facts: [
        [t("review.wallet"), <Party id={wallet} />],
        [t("books.category"), <SafeText>{category}</SafeText>],
        [t("books.since"), since ?? t("books.today")],
      ],
      content: (it) => it.classify({ token: books.token, wallet, category, since }),
    };
  }
  return (
    <SignedForm title={t("books.classify")} hint={t("books.classifyHint")} draftOf={draftOf}>
      <IdInput name="wallet" label={t("review.wallet")} placeholder="kjw1…" />
      <CategorySelect books={books} />
      <DateInput name="since" label={t("books.since")} description={t("books.sinceHint")} max={books.today} />
    </SignedForm>
  );
}

export function Chart({ books }: { books: ledger.BooksView }) {
  const t = useT();
  const name = ({ category }: ledger.CategoryView) => (
    <>
      <TreeName category={category} />{" "}
      {category === books.default_category && <Badge color="gray">{t("books.default")}</Badge>}
    </>
  );
  const columns: Column<ledger.CategoryView>[] = [
    { header: t("books.category"), cell: name },
    { header: t("books.normalSide"), align: "end", cell: (it) => t(`trial.${it.normal_side}`) },
  ];
  return (
    <div className="split">
      <Panel title={t("books.tabs.chart")} flush>
        <SlicedTable
          label={t("books.tabs.chart")}
          columns={columns}
          rows={books.categories}
          size={ROWS_SHOWN}
          rowKey={(it) => it.category}
        />
      </Panel>
      <Stack className="stacked-facts">
        <Define token={books.token} />
        <Classify books={books} />
      </Stack>
    </div>
  );
}
