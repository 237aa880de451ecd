/** The calls of a transaction, with their logs and revert reasons. */

import { formatNumber } from "@/app/format";
import { useLedger } from "@/app/queries";
import { Amount, Facts, Id, SafeText } from "@/components";
import { decodeRevert, type ledger } from "@kanjo/sdk";
import { Stack } from "@mantine/core";
import { AddressLink, Bytes, Items } from "./fields";
import { useT, useTerm } from "./i18n";
import { ensureSame, Proven, type Row } from "./proven";

/** The events of ERC-20 by their first topic: the name, and the terms for the two addresses. */
const EVENTS: Record<string, [string, string, string]> = {
  ddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef: ["Transfer", "from", "to"],
  "8c5be1e5ebec7d5bd14f71427d1e84f3dd0314c0f7b2291e5b200ac8c7c3b925": ["Approval", "owner", "spender"],
};

/** The errors that Solidity and the tokens' facades raise, by their selector. */
const ERRORS: Record<string, string> = {
  "4e487b71": "Panic",
  e450d38c: "ERC20InsufficientBalance",
  fb8f41b2: "ERC20InsufficientAllowance",
};

/** Returns the token whose facade has this address. */
export const tokenAt = (address: string) =>
  (/^0x6b6a74310{24}/.test(address) && parseInt(address.slice(-8), 16)) || null;

/** Returns the event of a log that has exactly the form of ERC-20. That of ERC-721 has a further topic. */
export function eventOf({ topics: [topic = "", ...parties], data }: ledger.EvmLog) {
  const isExact = parties.length === 2 && parties.every((it) => /^0{24}/.test(it)) && data.length === 64;
  return isExact ? EVENTS[topic] : undefined;
}

function Log({ log }: { log: ledger.EvmLog }) {
  const [t, term, [name, ...roles]] = [useT(), useTerm(), eventOf(log) ?? []];
  // Any contract can emit any event, so only that of a facade is shown as money.
  const [token, units] = [tokenAt(log.address), name ? BigInt(`0x${log.data}`) : 0n];
  const amount = token ? <Amount units={units} token={token} /> : t("fields.units", { units: formatNumber(units) });
  return (
    <div className="operation">
      <Facts
        items={[
          name && [t("contracts.event"), <strong>{name}</strong>],
          [term("contract"), <AddressLink value={log.address} />],
          ...roles.map(
            (role, at) => [term(role), <AddressLink value={`0x${log.topics[at + 1]!.slice(24)}`} />] as const,
          ),
          name && [
            term("amount"),
            name === "Approval" && units === 2n ** 256n - 1n ? t("contracts.unlimited") : amount,
          ],
          !name && [term("topics"), <Items items={log.topics}>{(it) => <Bytes digits={it} />}</Items>],
          !name && [term("data"), <Bytes digits={log.data} />],
        ]}
      />
    </div>
  );
}

function Call({ call, hasReverted }: { call: ledger.EvmCall; hasReverted: boolean }) {
  const [t, term] = [useT(), useTerm()];
  const reason = hasReverted && (decodeRevert(call.output).reason ?? ERRORS[call.output.slice(0, 8)]);
  return (
    <>
      <Facts
        items={[
          [term("sender"), <AddressLink value={call.from} />],
          call.to && [term("contract"), <AddressLink value={call.to} />],
          call.created && [t("contracts.created"), <AddressLink value={call.created} />],
          [term("gas_used"), formatNumber(call.gas_used)],
          reason && [t("contracts.reason"), <SafeText>{reason}</SafeText>],
          call.output && [term("output"), <Bytes digits={call.output} />],
          2 * call.output_bytes > call.output.length && [term("output_bytes"), formatNumber(call.output_bytes)],
        ]}
      />
      {call.logs.length > 0 && (
        <Stack mt="sm">
          <Items items={call.logs}>{(log) => <Log log={log} />}</Items>
        </Stack>
      )}
    </>
  );
}

interface CallsProps {
  /** As the node reports it. */
  receipt: Row<"evm_receipt">;
  /** The proven id and record hash of the transaction, which must have written the receipt. */
  id: string;
  hash: string;
}

export function Calls({ receipt, id, hash }: CallsProps) {
  const [t, term] = [useT(), useTerm()];
  const proof = useLedger(["evm-receipt", hash, receipt.hash], async (kanjo, options) => {
    const proof = await kanjo.proveItem("evm_receipts", receipt.hash, options);
    ensureSame("the calls", receipt, "record" in proof.fact && proof.fact.record);
    ensureSame("the transaction of the calls", receipt.links.transaction, hash);
    return { ...proof, receipt };
  });
  return (
    <Proven title={term("evm_receipts")} query={proof}>
      {({ receipt }) => (
        <Stack>
          {receipt.hash !== id && <Facts items={[[t("contracts.hash"), <Id value={`0x${receipt.hash}`} full />]]} />}
          <Items items={receipt.calls}>
            {(call) => <Call call={call} hasReverted={receipt.result === "reverted"} />}
          </Items>
        </Stack>
      )}
    </Proven>
  );
}
