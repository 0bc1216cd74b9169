/** DescribeAcls: answered as by a Kafka without an authorizer. MirrorMaker and others go on after that, and after nothing else. */

import { NO_AUTHORIZER } from '../broker-constants.ts';
import { describeAcls } from '../calls/describe-acls.ts';
import { known } from '../service.ts';

export const serveDescribeAcls = known(describeAcls, () => ({ ...NO_AUTHORIZER, resources: [] }));
