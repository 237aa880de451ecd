/** The bridges to other chains, and the governors' emergency stop. */

import { useKanjo } from "@/app/connection";
import { useLedger } from "@/app/queries";
import { Empty, Loaded, Panel, SafeText, Time } from "@/components";
import { bridgeId } from "@kanjo/sdk";
import { Alert, Stack, Text } from "@mantine/core";
import { Cable } from "lucide-react";
import { Link } from "react-router";
import { ScopedPage } from "./access";
import { SignedAct } from "./approvals/status";
import { useT } from "./messages";
import { loadRecords, type Row } from "./shared";

function Bridge({ bridge: { name, halt } }: { bridge: Row<"bridge"> }) {
  // The id follows from the name that is shown, so a node cannot have another bridge halted.
  const [t, bridge] = [useT(), bridgeId(useKanjo().chain, name)];
  return (
    <Panel
      title={<SafeText>{name}</SafeText>}
      actions={<Link to={`/bridges/${bridge}`}>{t("bridges.transfers")}</Link>}
    >
      {halt ? (
        <Alert color="red" title={t("bridges.halted")}>
          <Time ms={halt.since_ms} style="full" /> <SafeText>{t("bridges.resume", { name })}</SafeText>
        </Alert>
      ) : (
        <Stack gap="sm">
          <Text size="sm">{t("bridges.haltText")}</Text>
          <SignedAct
            operation={{ type: "bridge", operation: { type: "halt", bridge } }}
            confirmation={t("bridges.haltChecked")}
            label={t("bridges.haltSign")}
          />
        </Stack>
      )}
    </Panel>
  );
}

export function BridgesPage() {
  const t = useT();
  const query = useLedger(
    ["console-bridges"],
    (kanjo, options) => loadRecords(kanjo, "bridge", "records/bridges", { of: "all", limit: 100 }, options),
    { live: true },
  );
  return (
    <ScopedPage scope="read-all" title={t("bridges.title")} description={t("bridges.description")}>
      <Loaded query={query}>
        {({ rows }) =>
          rows.length === 0 ? (
            <Empty icon={Cable} title={t("bridges.none")} />
          ) : (
            rows.map((it) => <Bridge key={it.id} bridge={it} />)
          )
        }
      </Loaded>
    </ScopedPage>
  );
}
