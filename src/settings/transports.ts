/** The WebSocket and QUIC settings of a protocol. */
import { integer, list, type Rule, setting } from './parsers.ts';

type TransportRules<P extends string> = Record<`${P}.wsPort` | `${P}.quicPort`, Rule<number>> &
  Record<`${P}.wsOrigins`, Rule<string>>;

const isOrigin = (text: string): boolean => text === '*' || /^[a-z-]+:\/\/[^/]+$/.test(text);

export function transportRules<P extends string>(protocol: P, title: string): TransportRules<P> {
  return {
    [`${protocol}.wsPort`]: setting(
      `Port of ${title} over WebSocket, or WSS with tls.cert; 0 disables it.`,
      integer(0, 65_535),
      0,
    ),
    [`${protocol}.wsOrigins`]: setting(
      `Web pages that may use ${protocol}.wsPort, besides local ones.`,
      list('scheme://host[:port] or *', isOrigin),
      '',
    ),
    [`${protocol}.quicPort`]: setting(
      `UDP port of ${title} over QUIC, which needs tls.cert; 0 disables it.`,
      integer(0, 65_535),
      0,
    ),
  } as TransportRules<P>;
}
