/**
 * Whether a close commits to the right trial balance. The ledger cannot check that, so the browser
 * hashes the lines that the node sums now. That also reveals what was back-dated since the proposal.
 */

import { useLedger } from "@/app/queries";
import { Loaded } from "@/components";
import { type ledger, trialBalanceDigest } from "@kanjo/sdk";
import { Alert } from "@mantine/core";
import { Check, TriangleAlert } from "lucide-react";
import { useT } from "../messages";
import { Report } from "./Report";

export type Close = Pick<ledger.CloseRecord, "token" | "through" | "trial_balance">;

/** `isRight` is undefined until the node has answered, and if it can only repeat the close. */
export function useClosingCheck(close: Close | null) {
  const query = useLedger(
    ["closing", close?.token, close?.through],
    (kanjo, options) => kanjo.trialBalance(close!.token, { date: close!.through, ...options }),
    { enabled: !!close },
  );
  const { data, error } = query;
  const isSummed = close && data && !error && !data.is_from_close;
  const digest = isSummed && trialBalanceDigest({ ...close, date: close.through, lines: data.lines });
  return { query, isRight: digest ? digest === close.trial_balance : undefined };
}

export function Verdict({ isRight, isClosed }: { isRight: boolean; isClosed?: boolean }) {
  const [t, Icon, verdict] = [useT(), isRight ? Check : TriangleAlert, isRight ? "right" : "wrong"] as const;
  return (
    <Alert color={isRight ? "green" : "red"} icon={<Icon size={18} />} title={t(`closing.${verdict}`)}>
      {isClosed && `${t("closing.isClosed")} `}
      {t(`closing.${verdict}Text`)}
    </Alert>
  );
}

/** The verdict on a close, and the trial balance on which it rests. */
export function ClosingCheck({ close }: { close: Close }) {
  const { query, isRight } = useClosingCheck(close);
  return (
    <Loaded query={query}>
      {(report) => (
        <>
          {isRight !== undefined && <Verdict isRight={isRight} />}
          <Report report={report} />
        </>
      )}
    </Loaded>
  );
}
