/** Everything works with data of PostgreSQL 15 that pgorbit has not created, also an upgrade. */
import { describeOddAdoption } from './support/odd-adoption.ts';

describeOddAdoption({ major: 15, segmentMb: 32 });
