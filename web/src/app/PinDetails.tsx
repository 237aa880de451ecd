/** Shows the pinned ledger, and lets the viewer supply it from a source other than the node. */

import { Alert, Button, FileButton, Group, Stack, Text, TextInput } from "@mantine/core";
import { Shield, ShieldCheck } from "lucide-react";
import { useState } from "react";
import { Facts } from "../components/layout";
import { Id, SafeText } from "../components/values";
import { useCommon } from "./i18n";
import { pinOf, setPin, useSession } from "./session";

const GENESIS_BYTES_MAX = 2 << 20;

export function PinDetails() {
  const [t, { pin }] = [useCommon(), useSession()];
  const [fingerprint, setFingerprint] = useState("");
  const [error, setError] = useState<"pin.badFingerprint" | "pin.badFile" | null>(null);

  function pinFingerprint() {
    const chain = fingerprint.trim().toLowerCase();
    if (!/^[\da-f]{64}$/.test(chain)) return setError("pin.badFingerprint");
    setPin({ chain, source: "viewer", genesis: chain === pin?.chain ? pin.genesis : undefined });
    setError(null);
  }

  async function pinFile(file: File | null) {
    if (!file) return;
    try {
      setPin(pinOf(JSON.parse(await file.slice(0, GENESIS_BYTES_MAX).text()), "viewer"));
      setError(null);
    } catch {
      setError("pin.badFile");
    }
  }

  const isSupplied = pin?.source === "viewer";
  return (
    <Stack>
      {pin && (
        <>
          <Alert
            role="status"
            color={isSupplied ? "green" : "yellow"}
            icon={isSupplied ? <ShieldCheck /> : <Shield />}
            title={t(`pin.${pin.source}`)}
          >
            {t(isSupplied ? "pin.viewerMeaning" : "pin.firstUseMeaning")}
          </Alert>
          <Facts
            items={[
              pin.genesis && [t("pin.ledger"), <SafeText>{JSON.parse(pin.genesis).name}</SafeText>],
              [t("pin.fingerprint"), <Id value={pin.chain} full />],
            ]}
          />
        </>
      )}
      <form
        onSubmit={(event) => {
          event.preventDefault();
          pinFingerprint();
        }}
      >
        <TextInput
          label={t("pin.supply")}
          description={t("pin.supplyHint")}
          value={fingerprint}
          onChange={(event) => setFingerprint(event.target.value)}
          error={error && t(error)}
          spellCheck={false}
        />
        <Group gap="xs" mt="sm">
          <Button type="submit">{t("pin.pinFingerprint")}</Button>
          <FileButton
            onChange={pinFile}
            accept=".json,application/json"
            inputProps={{ "aria-label": t("pin.pinFile") }}
          >
            {(props) => (
              <Button variant="default" {...props}>
                {t("pin.pinFile")}
              </Button>
            )}
          </FileButton>
        </Group>
      </form>
      <Text size="xs" c="dimmed">
        {t("pin.limit")}
      </Text>
    </Stack>
  );
}
