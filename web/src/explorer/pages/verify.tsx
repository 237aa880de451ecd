/** Checks a proof file in the browser. The page sends no request, and works while the node is away. */

import type { Unit } from "@/app/format";
import { useCommon } from "@/app/i18n";
import { provenUnits } from "@/app/proof-file";
import { useSession } from "@/app/session";
import { Facts, Id, Page, Panel, ProofDetails, SafeText, useErrorText } from "@/components";
import {
  type Balances,
  bookedBalance,
  isBooked,
  chainId,
  type Fact,
  ledger,
  type Verified,
  verifyProof,
} from "@kanjo/sdk";
import { Alert, Button, FileButton } from "@mantine/core";
import { FileUp, ShieldCheck, ShieldX } from "lucide-react";
import { type DragEvent, useMemo, useState } from "react";
import { Fields, OfflineTokens } from "../fields";
import { useT } from "../i18n";
import { shownLines } from "./statement";

const FILE_BYTES_MAX = 64 << 20;
const FILES_MAX = 8;

type Dropped = { name: string; text: string };

function parseGenesis(text: string | undefined): ledger.Genesis | null {
  try {
    return ledger.Genesis.parse(JSON.parse(text ?? ""));
  } catch {
    return null;
  }
}

/** Returns a balance, which is divided only if money is on hold. */
const amountsOf = (it: Balances) =>
  it.reserved_minor > 0n
    ? { booked_minor: bookedBalance(it), reserved_minor: it.reserved_minor, available_minor: it.balance_minor }
    : { balance_minor: it.balance_minor };

/** Returns the parts of a fact that a reader needs. The rest is hashes that the check has used. */
function essenceOf(fact: Fact): object {
  switch (fact.kind) {
    case "transaction": {
      const { author, operations } = fact.transaction.body;
      return { transaction_id: fact.receipt.id, result: fact.receipt.result, author, operations };
    }
    case "wallet": {
      const balances = fact.states.map(({ token, balance_minor: balance, extra }) => ({
        token,
        ...amountsOf({
          balance_minor: balance - (extra?.overdraft_minor ?? 0n),
          reserved_minor: extra?.reserved_minor ?? 0n,
        }),
      }));
      return {
        wallet: fact.wallet.id,
        owner: fact.wallet.owner,
        balances,
        tokens: fact.tokens.first > 0 || fact.tokens.last < 0xffff_ffff ? fact.tokens : null,
      };
    }
    case "statement": {
      const { wallet, token, from_ms, to_ms, opening, closing, is_final, lines, after, next } = fact;
      const entries = shownLines(lines).map(({ time_ms, side, posting }) => ({
        time_ms,
        ...(isBooked(posting) ? { side } : { is_booked: false }),
        ...posting,
        operation: null,
      }));
      return {
        wallet,
        token,
        from_ms,
        to_ms,
        is_final,
        is_whole: after === null && next === null,
        opening: amountsOf(opening),
        closing: amountsOf(closing),
        entries,
      };
    }
    case "state":
    case "version":
      return fact.record;
    default:
      return { ...fact, kind: null };
  }
}

/** Returns what a reader could take a fact to mean, although it does not. */
function limitOf(fact: Fact) {
  if (fact.kind === "absence") return fact.table === "reversals" ? "unreversed" : null;
  if (fact.kind === "reversal") {
    return fact.reversal.moves.every((it) => it.taken_minor + it.given_minor === 0n) ? "reinstated" : "reversal";
  }
  return fact.kind === "transaction" && fact.receipt.result === "ok" ? "transaction" : null;
}

function Verdict({ file, genesis }: { file: Dropped; genesis: ledger.Genesis }) {
  const [t, common, errorText] = [useT(), useCommon(), useErrorText()];
  const result = useMemo((): { proof: Verified; units: Map<number, Unit> } | { error: unknown } => {
    try {
      return { proof: verifyProof(file.text, genesis), units: provenUnits(file.text, genesis) };
    } catch (error) {
      return { error };
    }
  }, [file, genesis]);
  const name = <SafeText>{file.name}</SafeText>;
  if ("error" in result) {
    return (
      <Alert color="red" icon={<ShieldX />} title={common("proof.failed")} data-proof="failed">
        {name}: {t("verify.refused")}
        <div className="mono safe-text">{errorText(result.error)}</div>
      </Alert>
    );
  }
  const { fact } = result.proof;
  const limit = limitOf(fact);
  return (
    <OfflineTokens value={result.units}>
      <Alert color="green" icon={<ShieldCheck />} title={common("proof.verified")} data-proof="verified">
        {name}: {t(`verify.facts.${fact.kind}`)} {limit && t(`verify.limits.${limit}`)} {t("verify.asOf")}
      </Alert>
      <Panel title={t("verify.basis")}>
        <ProofDetails proof={result.proof} />
      </Panel>
      <Panel title={t("verify.content")}>
        <Fields of={essenceOf(fact)} />
      </Panel>
    </OfflineTokens>
  );
}

function DropZone({ onFiles }: { onFiles: (files: File[]) => void }) {
  const [t, [isOver, setOver]] = [useT(), useState(false)];
  function handle(event: DragEvent) {
    event.preventDefault();
    setOver(event.type === "dragover");
    if (event.type === "drop") onFiles([...event.dataTransfer.files]);
  }
  return (
    <div
      className="drop-zone state"
      data-over={isOver || undefined}
      onDragOver={handle}
      onDragLeave={handle}
      onDrop={handle}
    >
      <FileUp size={32} strokeWidth={1.5} />
      <strong>{t("verify.drop")}</strong>
      {t("verify.dropHint")}
      <FileButton
        multiple
        onChange={onFiles}
        inputProps={{ "aria-label": t("verify.choose"), onClick: (event) => (event.currentTarget.value = "") }}
      >
        {(props) => (
          <Button variant="default" mt={4} {...props}>
            {t("verify.choose")}
          </Button>
        )}
      </FileButton>
    </div>
  );
}

export function VerifyPage() {
  const [t, common, { pin }] = [useT(), useCommon(), useSession()];
  const [proofs, setProofs] = useState<Dropped[]>([]);
  const [areTooMany, setTooMany] = useState(false);
  const [supplied, setSupplied] = useState<ledger.Genesis | null>(null);
  const pinned = useMemo(() => parseGenesis(pin?.genesis), [pin]);
  const genesis = supplied ?? pinned;
  async function read(files: File[]) {
    setTooMany(files.length > FILES_MAX);
    if (files.length > FILES_MAX) return setProofs([]);
    const dropped: Dropped[] = [];
    for (const chosen of files) {
      // A longer file is cut off, and then refused as malformed. So is a directory.
      const text = await chosen
        .slice(0, FILE_BYTES_MAX)
        .text()
        .catch(() => "");
      const root = parseGenesis(text);
      if (root) setSupplied(root);
      else dropped.push({ name: chosen.name, text });
    }
    if (dropped.length > 0) setProofs(dropped);
  }
  return (
    <Page title={t("verify.title")} description={t("verify.hint")}>
      <DropZone onFiles={read} />
      {supplied && pin && chainId(supplied) !== pin.chain && <Alert color="yellow">{t("verify.otherLedger")}</Alert>}
      {areTooMany && <Alert color="red">{t("verify.tooMany", { limit: FILES_MAX })}</Alert>}
      {genesis && proofs.map((file, index) => <Verdict key={index} file={file} genesis={genesis} />)}
      <Panel title={t("verify.against")}>
        {genesis ? (
          <Facts
            items={[
              [common("pin.ledger"), <SafeText>{genesis.name}</SafeText>],
              [common("pin.fingerprint"), <Id value={chainId(genesis)} full />],
              [common("proof.trust"), supplied || !pin ? t("verify.supplied") : common(`pin.${pin.source}`)],
            ]}
          />
        ) : (
          <div className="warn">{t("verify.noGenesis")}</div>
        )}
      </Panel>
    </Page>
  );
}
