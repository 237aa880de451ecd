/**
 * The mark of a proof that this browser has checked.
 *
 * The values that it stands beside must come from the proof's `fact`, or be compared with it by
 * the query, which then throws `ProofError`.
 */

import { ProofError, stringify, type Verified } from "@kanjo/sdk";
import { Button, Loader, Modal, Stack, Text } from "@mantine/core";
import { useDisclosure } from "@mantine/hooks";
import type { UseQueryResult } from "@tanstack/react-query";
import { Download, ShieldCheck, ShieldQuestion, ShieldX } from "lucide-react";
import { use } from "react";
import { KanjoContext } from "../app/connection";
import { download } from "../app/format";
import { useCommon } from "../app/i18n";
import { withTokens } from "../app/proof-file";
import { useSession } from "../app/session";
import { Facts } from "./layout";
import { isOutage, useErrorText } from "./states";
import { Height, Id, SafeText, Time } from "./values";

/** A verified proof of any kind. */
export type AnyProof = Pick<Verified, keyof Verified>;

/** Returns whether an error means that the node's answer is false, and not merely missing. */
export const isForged = (error: unknown) => error instanceof ProofError;

/** What a verified proof rests on. */
export function ProofDetails({ proof: { at, file, trust } }: { proof: AnyProof }) {
  const [t, { pin }] = [useCommon(), useSession()];
  return (
    <Facts
      items={[
        [t("proof.block"), <Height value={at.height} />],
        [t("proof.time"), <Time ms={at.time_ms} style="full" />],
        [t("proof.header"), <Id value={at.header} />],
        [t("proof.signers"), <SafeText>{`${at.signed_by.join(", ")} (${at.signed_by.length}/${at.voters})`}</SafeText>],
        trust.recovery !== null && [t("proof.recovery"), <Height value={trust.recovery.height} />],
        [t("pin.fingerprint"), <Id value={file.chain} />],
        pin?.chain === file.chain && [t("proof.trust"), t(`pin.${pin.source}`)],
      ]}
    />
  );
}

const LOOKS = {
  verified: ["green", <ShieldCheck size={16} />],
  failed: ["red", <ShieldX size={16} />],
  unavailable: ["gray", <ShieldQuestion size={16} />],
  checking: ["gray", <Loader size={14} color="gray" />],
} as const;

interface MarkProps {
  query: Pick<UseQueryResult<AnyProof>, "data" | "error">;
  /** Says which values on the page the proof covers. */
  covers?: string;
}

export function ProofMark({ query: { data, error }, covers }: MarkProps) {
  const [t, errorText] = [useCommon(), useErrorText()];
  const [isOpen, { open, close }] = useDisclosure();
  const isVerified = data && (!error || isOutage(error));
  const state = isVerified ? "verified" : isForged(error) ? "failed" : error ? "unavailable" : "checking";
  const [color, icon] = LOOKS[state];
  const kanjo = use(KanjoContext);
  async function save({ fact, at, file }: AnyProof) {
    const text = kanjo ? await withTokens(kanjo, file) : stringify(file);
    download(`${fact.kind}-${at.height}.proof.json`, "application/json", text);
  }
  return (
    <span role={state === "failed" ? "alert" : undefined} aria-busy={state === "checking"}>
      <Button
        variant={state === "failed" ? "filled" : "light"}
        color={color}
        size="compact-sm"
        h={28}
        radius="xl"
        px={10}
        leftSection={icon}
        onClick={open}
        data-proof={state}
      >
        {t(`proof.${state}`)}
      </Button>
      <Modal
        opened={isOpen}
        onClose={close}
        title={t(`proof.${state}`)}
        closeButtonProps={{ "aria-label": t("close") }}
      >
        <Stack>
          <Text size="sm">
            {t(`proof.${state}Meaning`)} {state === "verified" && covers}
          </Text>
          {error && (
            <Text className="mono" size="xs">
              {errorText(error)}
            </Text>
          )}
          {state === "verified" && data && (
            <>
              <ProofDetails proof={data} />
              <Button variant="default" leftSection={<Download size={16} />} onClick={() => save(data)}>
                {t("proof.download")}
              </Button>
            </>
          )}
        </Stack>
      </Modal>
    </span>
  );
}
