/** The request that lists, pauses, resumes, reloads, tests and unblocks connectors. */
import type {
  ConnectorAction,
  ConnectorStatus,
  ConnectorTest,
  SampleResult,
  SetAsideResult,
  SetAsideSelection,
} from '../model/connectors.ts';

export interface ConnectorsRequest {
  readonly call: 'connectors';
  readonly action: ConnectorAction;
  /** Empty for `reload`, and to list all. */
  readonly name: string;
  readonly test?: ConnectorTest;
  readonly setAside?: SetAsideSelection;
}

export interface ConnectorsReply {
  readonly call: 'connectors';
  readonly connectors: readonly ConnectorStatus[];
  /** For `test`, one for each sample. */
  readonly results?: readonly SampleResult[];
  readonly setAside?: readonly SetAsideResult[];
}
