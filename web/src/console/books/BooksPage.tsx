/** The books of a token: opening them, the chart, closed periods and interest. */

import { timeZone } from "@/app/format";
import { Columns, Loaded, SafeText, Stat, TokenSymbol } from "@/components";
import type { Kanjo, ledger } from "@kanjo/sdk";
import { Stack, Tabs } from "@mantine/core";
import { ScopedPage } from "../access";
import { OfficerButton, useOfficer } from "../approvals/Officer";
import { type Draft, IdInput, SignedForm } from "../forms";
import { useT } from "../messages";
import { textOf, useTokenChoice } from "../shared";
import { Chart } from "./Chart";
import { Interest } from "./Interest";
import { Periods } from "./Periods";
import { useBooks } from "./shared";

const TABS = [
  ["chart", Chart],
  ["periods", Periods],
  ["interest", Interest],
] as const;

function Opening({ token }: { token: ledger.TokenId }) {
  const t = useT();
  async function draftOf(kanjo: Kanjo, form: FormData): Promise<Draft> {
    const [zone, default_category] = [textOf(form, "zone"), textOf(form, "category")];
    const time_zone = await kanjo.timeZoneRule(zone);
    return {
      facts: [
        [t("token"), <TokenSymbol token={token} />],
        [t("books.timeZone"), <SafeText>{`${zone} (${time_zone})`}</SafeText>],
        [t("books.defaultCategory"), <SafeText>{default_category}</SafeText>],
      ],
      content: { type: "open_books", token, time_zone, default_category },
    };
  }
  return (
    <div className="form-page">
      <SignedForm title={t("books.open")} hint={t("books.openHint")} draftOf={draftOf}>
        <IdInput
          name="zone"
          label={t("books.timeZone")}
          description={t("books.timeZoneHint")}
          defaultValue={timeZone}
        />
        <IdInput
          name="category"
          label={t("books.defaultCategory")}
          description={t("books.defaultCategoryHint")}
          defaultValue="liabilities:customers"
        />
      </SignedForm>
    </div>
  );
}

function Books({ books }: { books: ledger.BooksView }) {
  const t = useT();
  return (
    <>
      <Columns min={150}>
        <Stat label={t("books.today")} note={<SafeText>{books.time_zone}</SafeText>}>
          {books.today}
        </Stat>
        <Stat label={t("books.closedThrough")}>{books.closed_through ?? "—"}</Stat>
      </Columns>
      <Tabs defaultValue="chart" keepMounted={false}>
        <Tabs.List>
          {TABS.map(([name]) => (
            <Tabs.Tab key={name} value={name}>
              {t(`books.tabs.${name}`)}
            </Tabs.Tab>
          ))}
        </Tabs.List>
        {TABS.map(([name, Tab]) => (
          <Tabs.Panel key={name} value={name} pt="md">
            <Stack>
              <Tab books={books} />
            </Stack>
          </Tabs.Panel>
        ))}
      </Tabs>
    </>
  );
}

/** What is signed names the chosen token, whichever the node's answer names. */
function OfToken({ token }: { token: ledger.TokenId }) {
  return (
    <Loaded query={useBooks(token)}>
      {(books) => (books ? <Books books={{ ...books, token }} /> : <Opening token={token} />)}
    </Loaded>
  );
}

export function BooksPage() {
  const [t, officer, [token, choice, pending]] = [useT(), useOfficer(), useTokenChoice("action")];
  const actions = (
    <>
      {officer && <OfficerButton />}
      {choice}
    </>
  );
  return (
    <ScopedPage scope="read-all" title={t("books.title")} description={t("books.description")} actions={actions}>
      {token ? <OfToken key={token} token={token} /> : pending}
    </ScopedPage>
  );
}
