/** The trial balance of a token, now or as of a date. */

import { timeZone } from "@/app/format";
import { useLedger } from "@/app/queries";
import { Loaded } from "@/components";
import { type ledger, trialBalanceDigest } from "@kanjo/sdk";
import { Alert } from "@mantine/core";
import { useSearchParams } from "react-router";
import { ScopedPage } from "../access";
import { DateInput } from "../forms";
import { useT } from "../messages";
import { useTokenChoice } from "../shared";
import { Verdict } from "./closing";
import { Report } from "./Report";
import { useBooks } from "./shared";

function TrialBalance({ token, date, hasBooks }: { token: ledger.TokenId; date?: string; hasBooks: boolean }) {
  // The books have a time zone of their own.
  const [t, cutoff] = [useT(), { date, timeZone: date && !hasBooks ? timeZone : undefined }];
  const query = useLedger(["trial-balance", token, cutoff], (kanjo, options) =>
    kanjo.trialBalance(token, { ...cutoff, ...options }),
  );
  return (
    <Loaded query={query}>
      {(report) => (
        <>
          {report.is_from_close && <Alert title={t("closing.recorded")}>{t("closing.recordedText")}</Alert>}
          {report.closed_with && !report.is_from_close && (
            <Verdict isRight={trialBalanceDigest(report) === report.closed_with} isClosed />
          )}
          {date && !report.is_over && <Alert color="yellow" title={t("trial.notOver")} />}
          <Report report={report} />
        </>
      )}
    </Loaded>
  );
}

function OfToken({ token, date }: { token: ledger.TokenId; date?: string }) {
  return <Loaded query={useBooks(token)}>{(books) => <TrialBalance {...{ token, date }} hasBooks={!!books} />}</Loaded>;
}

export function TrialBalancePage() {
  const [t, [token, choice, pending], [search, setSearch]] = [useT(), useTokenChoice("action"), useSearchParams()];
  const date = search.get("date") || undefined;
  const controls = (
    <>
      <DateInput
        aria-label={t("trial.date")}
        defaultValue={date}
        onChange={({ target }) =>
          target.validity.valid && setSearch({ token: `${token ?? ""}`, date: target.value }, { replace: true })
        }
      />
      {choice}
    </>
  );
  return (
    <ScopedPage scope="read-all" title={t("trial.title")} description={t("trial.description")} actions={controls}>
      {token ? <OfToken {...{ token, date }} /> : pending}
    </ScopedPage>
  );
}
