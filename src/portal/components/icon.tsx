/** Line icons on a grid of 20 by 20. */
const PATHS = {
  pulse: 'M2 10h3.5L8 4l4 12 2.5-6H18',
  layers: 'M10 3l7 3.5-7 3.5-7-3.5zM3 10l7 3.5 7-3.5M3 13.5l7 3.5 7-3.5',
  fork: 'M2 10h16M6 10c4 0 3-6 7-6h5M6 10c4 0 3 6 7 6h5',
  queue: 'M3 5v10M7 5v10M11 10h7M15 7l3 3-3 3',
  tray: 'M3 11l2-7h10l2 7v5H3zM3 11h4l1 2h4l1-2h4',
  clock: 'M3 10a7 7 0 1014 0 7 7 0 10-14 0M10 6v4l3 2',
  braces: 'M7 3C3 3 7 10 3 10c4 0 0 7 4 7M13 3c4 0 0 7 4 7-4 0 0 7-4 7',
  grid: 'M3 3h5.5v5.5H3zM11.5 3H17v5.5h-5.5zM3 11.5h5.5V17H3zM11.5 11.5H17V17h-5.5z',
  bars: 'M4 17v-6M10 17V3M16 17V8',
  screen: 'M3 4h14v9H3zM7 17h6M10 13v4',
  servers: 'M3 3h14v5.5H3zM3 11.5h14V17H3zM6 5.75h1M6 14.25h1',
  tree: 'M3 2h6v4H3zM11 8h6v4h-6zM11 14h6v4h-6zM6 6v10h5M6 10h5',
  bell: 'M3 14l2-3V8a5 5 0 0110 0v3l2 3zM8 17h4',
  plug: 'M7 2v4M13 2v4M5 6h10v3a5 5 0 01-10 0zM10 14v4',
  shield: 'M10 2l7 3c0 6-2 10-7 13-5-3-7-7-7-13zM7 9.5l2 2 4-4',
  sliders: 'M3 5h14M3 10h14M3 15h14M7 3v4M13 8v4M8 13v4',
  copy: 'M7 7h10v10H7zM13 7V3H3v10h4',
  undo: 'M7 3L3 7l4 4M3 7h9a5 5 0 010 10H7',
  moon: 'M8 3a7 7 0 109 9 7 7 0 01-9-9',
  exit: 'M8 3H3v14h5M8 10h10M14 6l4 4-4 4',
  book: 'M10 5C8 3.5 5.5 3.5 2.5 4v11.5c3-.5 5.5-.5 7.5 1 2-1.5 4.5-1.5 7.5-1V4c-3-.5-5.5-.5-7.5 1v11.5',
  help: 'M2.5 10a7.5 7.5 0 1015 0 7.5 7.5 0 10-15 0M7.8 8a2.2 2.2 0 113.3 1.9c-.7.4-1.1.8-1.1 1.6M10 14v.1',
  chevron: 'M8 5l5 5-5 5',
};

export type IconName = keyof typeof PATHS;

export const Icon = ({ name }: { name: IconName }) => (
  <svg class="icon" viewBox="0 0 20 20" aria-hidden="true">
    <path d={PATHS[name]} />
  </svg>
);
