/** Locates the manual in this installation. Only for output that stays on this machine, such as the CLI's and the log. */
import type { ManualSection } from './manual.ts';

/** The built code lies one folder deeper. */
const PACKAGE_ROOT = import.meta.url.endsWith('.ts') ? '../../../' : '../../../../';

export const fileUrlOf = (section: ManualSection): URL => new URL(PACKAGE_ROOT + section, import.meta.url);
