// What runs inside each runtime: it signs payments, follows events and verifies proofs.
import { Kanjo, Key, stringify, verifyProof } from "../../dist/index.js";

export async function run({ node, genesis, operatorFile }) {
  const kanjo = await Kanjo.connect({ nodes: [node], genesis });
  const operator = kanjo.account(await Key.fromFile(operatorFile));
  const alice = await operator.createUser({ key: Key.generate() });
  const { height } = await operator.issue({ to: alice.wallet, amount: "5000", token: "JPY" });
  const payment = { to: operator.wallet, amount: "1200", token: "JPY" };
  const { id } = await alice.pay(payment);
  const declined = await alice.pay({ ...payment, amount: "9999" }).catch((error) => error.code);
  const missing = await kanjo.transaction("0".repeat(64)).catch((error) => error.code);
  let hasEvent;
  for await (const event of kanjo.events({ wallet: alice.wallet, after: `${height}` })) {
    hasEvent = event.transaction_id === id;
    break;
  }
  const { fact, file } = await kanjo.proveStatement(alice.wallet, {
    token: "JPY",
    from: "2020-01-01",
    timeZone: "Asia/Tokyo",
  });
  let forged;
  try {
    verifyProof(stringify(file).replaceAll('"3800"', '"9800"'), genesis);
  } catch (error) {
    forged = error.code;
  }
  return {
    declined,
    missing,
    hasEvent,
    proven: `${fact.closing.balance_minor}`,
    forged,
    hasNodeApis: "Buffer" in globalThis,
  };
}
