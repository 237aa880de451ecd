/** Registered names. A name from a link is never shown in their place. */

import type { ledger } from "@kanjo/sdk";
import { Alert } from "@mantine/core";
import { BadgeCheck, TriangleAlert } from "lucide-react";
import { shorten } from "@/app/format";
import { useLedger } from "@/app/queries";
import { SafeText } from "@/components/values";
import { isSameText, type Registration } from "./checks";
import { FullId, useT } from "./parts";

/** Returns a wallet's registered name, which may be a minute old. A payment reads it afresh. */
export function useRegisteredName(wallet: ledger.WalletId) {
  const query = useLedger(["phone", "name", wallet], (kanjo, options) => kanjo.payeeName(wallet, options), {
    staleMs: 60_000,
  });
  return query.data?.status === "attested" ? query.data.name : null;
}

/** A wallet in a list. Two people can have one name, so the id is beside it. */
export function ShortParty({ wallet }: { wallet: ledger.WalletId }) {
  const name = useRegisteredName(wallet);
  return (
    <span className="short-party">
      {name && <SafeText>{name}</SafeText>}{" "}
      <span className="mono dimmed" title={wallet}>
        {shorten(wallet)}
      </span>
    </span>
  );
}

export function NamedWallet({ wallet, name }: { wallet: ledger.WalletId; name: string | null }) {
  const t = useT();
  return (
    <>
      {name && (
        <div className="registered">
          <strong>
            <SafeText>{name}</SafeText>
          </strong>
          <small>
            <BadgeCheck size={14} /> {t("name.registered")}
          </small>
        </div>
      )}
      <FullId value={wallet} />
    </>
  );
}

export const Party = ({ wallet }: { wallet: ledger.WalletId }) => (
  <NamedWallet wallet={wallet} name={useRegisteredName(wallet)} />
);

interface Names {
  registration: Registration;
  /** The name in the link. */
  claimed?: string;
}

export const isMismatch = ({ registration, claimed }: Names) =>
  registration.status === "attested" && !!claimed?.trim() && !isSameText(claimed, registration.name);

/** Warns unless the payee has a registered name that the link does not contradict. */
export function NameWarning({ registration, claimed }: Names) {
  const [t, differs] = [useT(), isMismatch({ registration, claimed })];
  if (registration.status === "attested" && !differs) return null;
  const problem = registration.status === "attested" ? "differs" : registration.status;
  return (
    <Alert color={differs ? "red" : "yellow"} icon={<TriangleAlert />} title={t(`name.${problem}`)}>
      {t(differs ? "name.differsHint" : "name.unknownHint")}
      {claimed?.trim() && (
        <div className="claimed">
          {t("name.claimed")} <SafeText>{claimed}</SafeText>
        </div>
      )}
    </Alert>
  );
}
