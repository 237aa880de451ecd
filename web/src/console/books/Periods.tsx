/** The closed periods, and the proposal to close another. */

import { useKanjo } from "@/app/connection";
import { type Column, Height, Id, Panel, SlicedTable, useErrorText } from "@/components";
import { closingAction, KanjoError, type ledger } from "@kanjo/sdk";
import { Badge, Button, Stack, Text, TextInput } from "@mantine/core";
import { useMutation } from "@tanstack/react-query";
import { useState } from "react";
import { Link } from "react-router";
import { proveDraft } from "../approvals/proofs";
import { DraftReview } from "../approvals/ProposalPage";
import { DateInput } from "../forms";
import { useT } from "../messages";
import { DAY_MS, Failure, REFERENCE_BYTES_MAX, referenceOf, submitting, textOf } from "../shared";
import { type Close, useClosingCheck } from "./closing";
import { Report } from "./Report";
import { endOfMonth, MakeBlock } from "./shared";

const APPROVAL_MS = 7 * DAY_MS;

/** A check makes the node read all blocks since the period, so only the newest runs by itself. */
function Check({ close, isNewest }: { close: Close; isNewest: boolean }) {
  const [t, errorText, [isAsked, setAsked]] = [useT(), useErrorText(), useState(isNewest)];
  const { query, isRight } = useClosingCheck(isAsked ? close : null);
  if (isRight !== undefined)
    return <Badge color={isRight ? "green" : "red"}>{t(isRight ? "closing.matches" : "closing.differs")}</Badge>;
  if (query.data?.is_from_close) return <Badge color="gray">{t("closing.recorded")}</Badge>;
  if (query.error) return <small className="bad">{errorText(query.error)}</small>;
  return (
    <Button variant="default" size="compact-sm" loading={isAsked} aria-busy={isAsked} onClick={() => setAsked(true)}>
      {t("closing.check")}
    </Button>
  );
}

function Closes({ books: { token, closes, closed_through } }: { books: ledger.BooksView }) {
  const t = useT();
  const columns: Column<ledger.CloseView>[] = [
    {
      header: t("closing.through"),
      cell: ({ through }) => <Link to={`/console/trial-balance?token=${token}&date=${through}`}>{through}</Link>,
    },
    { header: t("review.block"), wide: true, cell: ({ height }) => <Height value={height} /> },
    {
      header: t("review.action"),
      wide: true,
      cell: ({ action }) => <Id value={action} to={`/console/approvals/${action}`} />,
    },
    {
      header: t("closing.digest"),
      align: "end",
      cell: (it) => <Check close={{ token, ...it }} isNewest={it.through === closed_through} />,
    },
  ];
  return (
    <Panel title={t("closing.closes")} flush>
      <SlicedTable
        label={t("closing.closes")}
        columns={columns}
        rows={closes}
        size={12}
        rowKey={(it) => it.through}
        empty={t("closing.none")}
      />
    </Panel>
  );
}

export function Periods({ books }: { books: ledger.BooksView }) {
  const [t, kanjo] = [useT(), useKanjo()];
  const drafting = useMutation({
    async mutationFn(form: FormData) {
      const [date, reason] = [textOf(form, "through"), { code: "PERIOD_END", reference: referenceOf(form) }];
      if (date <= (books.closed_through ?? "")) throw new KanjoError("period_closed", "The period is closed.");
      const report = await kanjo.trialBalance(books.token, { date });
      if (!report.is_over) throw new KanjoError("period_not_over", "The period is not over.");
      const action = closingAction({ ...report, token: books.token, date });
      return { report, dossier: await proveDraft(kanjo, { action, reason, expires_ms: Date.now() + APPROVAL_MS }) };
    },
  });
  const { data, error, reset } = drafting;
  return (
    <>
      {data && (
        <>
          <DraftReview dossier={data.dossier} onEdit={reset} />
          <Report report={data.report} />
        </>
      )}
      <div hidden={!!data}>
        <div className="split">
          <Closes books={books} />
          <Panel title={t("actions.close_period")}>
            <Stack gap="sm">
              <form onSubmit={submitting(drafting.mutate)}>
                <Stack gap="sm">
                  <Text size="sm">{t("closing.hint")}</Text>
                  <DateInput
                    name="through"
                    label={t("closing.through")}
                    defaultValue={endOfMonth(books.today, -1)}
                    max={books.today}
                    required
                  />
                  <TextInput
                    name="reference"
                    label={t("reference")}
                    description={t("propose.referenceHint")}
                    maxLength={REFERENCE_BYTES_MAX}
                  />
                  <Failure error={error} />
                  <Button type="submit" loading={drafting.isPending}>
                    {t("propose.review")}
                  </Button>
                </Stack>
              </form>
              <MakeBlock error={error} onDone={() => drafting.mutate(drafting.variables!)} />
            </Stack>
          </Panel>
        </div>
      </div>
    </>
  );
}
