/** Defaults of Mantine's components. Colours and fonts are in `theme.css`. */

import { createTheme } from "@mantine/core";

// Locking the scroll position writes a style element.
const overlay = { lockScroll: false, overlayProps: { backgroundOpacity: 0.45 } };

export const theme = createTheme({
  primaryColor: "indigo",
  defaultRadius: "md",
  respectReducedMotion: true,
  components: {
    Badge: { defaultProps: { variant: "light", radius: "sm", tt: "none", fw: 600 } },
    Drawer: { defaultProps: overlay },
    Modal: { defaultProps: { ...overlay, centered: true, radius: "lg", padding: "lg" } },
    Tooltip: { defaultProps: { withArrow: true, events: { hover: true, focus: true, touch: false } } },
  },
});
