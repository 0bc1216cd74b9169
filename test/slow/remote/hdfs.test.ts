/** Remote storage on a real HDFS. */
import { startHdfs } from '../../support/object-stores.ts';
import { testStore } from '../../support/remote/store-suite.ts';

testStore('hdfs', startHdfs, 'hdfs');
