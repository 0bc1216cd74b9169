/** The request that lists, pauses, resumes, reloads and tests connectors. */
import type { ConnectorAction, ConnectorStatus, ConnectorTest, SampleResult } from '../model/connectors.ts';

export interface ConnectorsRequest {
  readonly call: 'connectors';
  readonly action: ConnectorAction;
  /** Empty for `reload`, and to list all. */
  readonly name: string;
  readonly test?: ConnectorTest;
}

export interface ConnectorsReply {
  readonly call: 'connectors';
  readonly connectors: readonly ConnectorStatus[];
  /** For `test`, one for each sample. */
  readonly results?: readonly SampleResult[];
}
