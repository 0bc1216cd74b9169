/** The TLS transport with which a node's own services reach the nodes of their cluster. */

import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { connect } from 'node:tls';
import type { TlsFiles } from '../../../runtime/ports.ts';
import { decodePem } from '../../base/text-file.ts';
import { attachStream } from '../../client/network/tcp.ts';
import type { Transport } from '../../client/ports.ts';

/** Trusts the node's own certificate at any address, since it rarely names loopback. Others are verified as usual. */
export function serviceTransport(files: TlsFiles): Transport {
  const own = new Set<string>();
  let ca: string | undefined;
  const reload = (): Error | undefined => {
    try {
      own.add(new X509Certificate(decodePem(readFileSync(files.cert))).fingerprint256);
      ca = files.ca === '' ? undefined : decodePem(readFileSync(files.ca));
      return undefined;
    } catch (error) {
      // The listeners report broken files, and keep the previous certificate too.
      return error as Error;
    }
  };
  reload();
  return {
    open({ host, port }, handlers) {
      const cause = reload();
      const socket = connect({ host, port, ca, rejectUnauthorized: false }, () => {
        if (socket.authorized || own.has(socket.getPeerCertificate().fingerprint256)) handlers.opened();
        else socket.destroy(new Error(`untrusted certificate (${socket.authorizationError}); check tls.ca`, { cause }));
      });
      return attachStream(socket.setNoDelay(), handlers);
    },
  };
}
