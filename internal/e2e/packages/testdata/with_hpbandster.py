"""A search for the best parameter by HpBandSter, whose worker and master find each other by name."""
import sys

import ConfigSpace
from hpbandster.core.worker import Worker
from hpbandster.optimizers import RandomSearch

host, port = sys.argv[1].split(":")


class Square(Worker):
    def compute(self, config, budget, **_):
        return {"loss": (config["x"] - 1) ** 2, "info": {"budget": budget}}


where = dict(run_id="run", nameserver=host, nameserver_port=int(port))
Square(**where).run(background=True)
space = ConfigSpace.ConfigurationSpace(seed=1)
space.add(ConfigSpace.UniformFloatHyperparameter("x", 0, 2))
search = RandomSearch(configspace=space, min_budget=1, max_budget=3, **where)
result = search.run(n_iterations=2, min_n_workers=1)
search.shutdown(shutdown_workers=True)
runs = result.get_all_runs()
print("result", len(runs) > 1, all(0 <= r.loss <= 1 for r in runs))
