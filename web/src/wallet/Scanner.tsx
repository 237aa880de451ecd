/** Reads a code from the camera, an image or pasted text. */

import { KanjoError } from "@kanjo/sdk";
import { Button, FileButton, Group, Stack, TextInput } from "@mantine/core";
import { CameraOff, Image, ScanLine } from "lucide-react";
import decodeQR from "qr/decode.js";
import { useEffect, useEffectEvent, useRef, useState } from "react";
import { Problem, useT } from "./parts";

const IMAGE_BYTES_MAX = 20 << 20;
const SIDE_PIXELS_MAX = 1280;
const FRAME_INTERVAL_MS = 200;

function decode(source: CanvasImageSource, width: number, height: number): string | null {
  const scale = Math.min(1, SIDE_PIXELS_MAX / Math.max(width, height));
  const canvas = Object.assign(document.createElement("canvas"), { width: width * scale, height: height * scale });
  try {
    const context = canvas.getContext("2d", { willReadFrequently: true })!;
    context.fillStyle = "white";
    context.fillRect(0, 0, canvas.width, canvas.height);
    context.drawImage(source, 0, 0, canvas.width, canvas.height);
    return decodeQR(context.getImageData(0, 0, canvas.width, canvas.height));
  } catch {
    return null;
  }
}

function Viewfinder({ onText, onFailure }: { onText: (text: string) => void; onFailure: () => void }) {
  const [t, video] = [useT(), useRef<HTMLVideoElement>(null)];
  const [found, failed] = [useEffectEvent(onText), useEffectEvent(onFailure)];
  useEffect(() => {
    const player = video.current!;
    const opening = Promise.resolve().then(() =>
      navigator.mediaDevices.getUserMedia({ video: { facingMode: "environment" } }),
    );
    opening.then((stream) => (player.srcObject = stream), failed);
    const timer = setInterval(() => {
      const text = player.videoWidth > 0 && decode(player, player.videoWidth, player.videoHeight);
      if (text) found(text);
    }, FRAME_INTERVAL_MS);
    return () => {
      clearInterval(timer);
      opening.then((stream) => stream.getTracks().forEach((track) => track.stop())).catch(() => {});
    };
  }, []);
  return <video ref={video} className="viewfinder" autoPlay muted playsInline aria-label={t("scan.viewfinder")} />;
}

/** `onText` throws if the text is not the expected code. */
export function Scanner({ label, onText }: { label: string; onText: (text: string) => void }) {
  const t = useT();
  const [isFilming, setFilming] = useState(false);
  const [text, setText] = useState("");
  const [error, setError] = useState<unknown>(null);
  const resetFile = useRef<() => void>(null);

  function accept(code: string | null) {
    try {
      if (code === null) throw new KanjoError("no_code", "The image has no QR code.");
      onText(code);
      setError(null);
      setFilming(false);
      setText("");
    } catch (refusal) {
      setError(refusal);
    }
  }

  async function readImage(file: File | null) {
    if (!file) return;
    const image = file.size <= IMAGE_BYTES_MAX ? await createImageBitmap(file).catch(() => null) : null;
    accept(image && decode(image, image.width, image.height));
    image?.close();
    resetFile.current?.();
  }

  function reportCamera() {
    setFilming(false);
    setError(new KanjoError("no_camera", "The camera is not available."));
  }

  return (
    <Stack>
      {isFilming ? (
        <Viewfinder onText={accept} onFailure={reportCamera} />
      ) : (
        <button type="button" className="lens" onClick={() => setFilming(true)}>
          <ScanLine size={44} strokeWidth={1.5} />
          {t("scan.camera")}
        </button>
      )}
      <Group grow gap="sm" mt={-8} preventGrowOverflow={false}>
        {isFilming && (
          <Button variant="subtle" leftSection={<CameraOff size={18} />} onClick={() => setFilming(false)}>
            {t("scan.stop")}
          </Button>
        )}
        <FileButton
          onChange={readImage}
          resetRef={resetFile}
          accept="image/*"
          inputProps={{ "aria-label": t("scan.image") }}
        >
          {(props) => (
            <Button variant="subtle" leftSection={<Image size={18} />} {...props}>
              {t("scan.image")}
            </Button>
          )}
        </FileButton>
      </Group>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          accept(text);
        }}
      >
        <Group align="end" gap="sm" wrap="nowrap">
          <TextInput
            size="md"
            flex={1}
            label={label}
            value={text}
            onChange={(event) => setText(event.target.value)}
            autoCapitalize="off"
            autoComplete="off"
            spellCheck={false}
          />
          <Button size="md" type="submit" variant="default" disabled={!text.trim()}>
            {t("next")}
          </Button>
        </Group>
      </form>
      <Problem error={error} />
    </Stack>
  );
}
