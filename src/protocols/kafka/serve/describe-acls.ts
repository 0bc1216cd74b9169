/** DescribeAcls: returns SECURITY_DISABLED, like Kafka without an authorizer. MirrorMaker tolerates no other error. */

import { NO_AUTHORIZER } from '../broker-constants.ts';
import { describeAcls } from '../calls/describe-acls.ts';
import { immediateService } from '../service.ts';

export const serveDescribeAcls = immediateService(describeAcls, () => ({ ...NO_AUTHORIZER, resources: [] }));
