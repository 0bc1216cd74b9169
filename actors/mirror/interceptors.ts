/** Copied records pass no interceptor here, so a plugin of the same name must have seen them at the source. */
import type { MirrorHost } from './host.ts';

export const LOADING = 'the plugins that may intercept it are still being loaded';

/**
 * Why a topic may not be copied, or null if it may.
 * @param reported the plugins that intercept the topic at the source.
 */
export function bypassOf({ init }: MirrorHost, topic: string, reported: readonly string[] = []): string | null {
  const guards = init.requests.plugins?.guardsOf([topic]);
  if (guards === null) return LOADING;
  const plugin = guards?.find(({ name }) => !reported.includes(name))?.name;
  if (plugin === undefined) return null;
  return `copying it bypasses the interceptor of plugin ${plugin}, which the source does not report; run the plugin there too, disable it here, or give it guardMoves: false`;
}
