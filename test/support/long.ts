/** Selects test sizes: small by default, and full when TEST_LONG is set. */
export const LONG: boolean = process.env.TEST_LONG === '1';

/** Returns `long` under TEST_LONG, otherwise `ordinary`. */
export const sized = (ordinary: number, long: number): number => (LONG ? long : ordinary);
