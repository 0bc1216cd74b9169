import java.io.File;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hdfs.MiniDFSCluster;

/** Runs a name node and a data node on loopback. Arguments: data folder, HTTP port. */
public class Hdfs {
  public static void main(String[] args) throws Exception {
    Configuration configuration = new Configuration();
    // Short pages make the tests cover paging.
    configuration.setInt("dfs.ls.limit", 5);
    new MiniDFSCluster.Builder(configuration, new File(args[0])).nameNodeHttpPort(Integer.parseInt(args[1])).build();
    Thread.currentThread().join();
  }
}
