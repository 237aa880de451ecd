import { ponder } from "ponder:registry";
import { payment } from "ponder:schema";

ponder.on("Token:Transfer", async ({ event, context }) => {
  const { abi, address } = context.contracts.Token;
  const balance = await context.client.readContract({ abi, address, functionName: "balanceOf", args: [event.args.to] });
  await context.db.insert(payment).values({ id: event.id, payee: event.args.to, balance: Number(balance) });
});
