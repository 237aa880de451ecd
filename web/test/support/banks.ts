/** Two banks that net in yen. */

import { type Account, Key } from "@kanjo/sdk";
import type { DevNode } from "./node";

export const TERMS = { limit: "5000", settlementToken: "JPY", mode: "netting" } as const;

/** Creates the operator's token AJPY, and another bank's BJPY with its terms. Returns that bank. */
export async function createBanks({ operator }: DevNode): Promise<Account> {
  const bank = await operator.createUser({ key: Key.generate() });
  const policy = { credit: true, reversal: { window_ms: 86_400_000, clawback: "refuse" } } as const;
  await operator.createToken({ symbol: "AJPY", name: "Bank A", decimals: 0, policy });
  await operator.createToken({ symbol: "BJPY", name: "Bank B", decimals: 0, issuer: bank.user, policy: {} });
  await bank.setInterbankTerms({ token: "BJPY", other: "AJPY", ...TERMS });
  return bank;
}
