import java.io.File;
import java.util.Scanner;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hdfs.MiniDFSCluster;
import org.apache.hadoop.hdfs.MiniDFSNNTopology;
import org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider;

/**
 * Runs two name nodes, of which the second is active, and a data node on loopback. Arguments: data folder, first of four
 * ports. It reads commands such as "standby 1", "stop 1" and "active 0", and prints a line after each.
 */
public class Hdfs {
  public static void main(String[] args) throws Exception {
    int port = Integer.parseInt(args[1]);
    Configuration configuration = new Configuration();
    // Short pages make the tests cover paging.
    configuration.setInt("dfs.ls.limit", 5);
    configuration.setInt("dfs.heartbeat.interval", 1);
    // A data node is itself a client of the name nodes when it serves WebHDFS.
    configuration.set("dfs.client.failover.proxy.provider.test", ConfiguredFailoverProxyProvider.class.getName());
    MiniDFSNNTopology.NSConf service = new MiniDFSNNTopology.NSConf("test");
    for (int index = 0; index < 2; index++)
      service.addNN(new MiniDFSNNTopology.NNConf("nn" + index).setHttpPort(port + index).setIpcPort(port + 2 + index));
    MiniDFSCluster cluster = new MiniDFSCluster.Builder(configuration, new File(args[0]))
        .nnTopology(new MiniDFSNNTopology().addNameservice(service))
        .build();
    cluster.transitionToActive(1);
    for (Scanner input = new Scanner(System.in); input.hasNext(); System.out.println("done")) {
      String command = input.next();
      int index = input.nextInt();
      switch (command) {
        case "active" -> cluster.transitionToActive(index);
        case "standby" -> cluster.transitionToStandby(index);
        case "stop" -> cluster.shutdownNameNode(index);
        default -> throw new IllegalArgumentException(command);
      }
    }
    System.exit(0);
  }
}
