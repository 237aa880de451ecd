"""SQLAlchemy with both psycopg drivers, and Alembic's autogenerate."""

import datetime
import decimal
import importlib.util

import sqlalchemy as sa
from project import ProjectTest
from sqlalchemy import orm
from sqlalchemy.dialects import postgresql

MODELS = """
import datetime, decimal, uuid
import sqlalchemy as sa
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, relationship

class Base(DeclarativeBase):
    pass

class User(Base):
    __tablename__ = "users"
    __table_args__ = {"comment": "People"}
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str] = mapped_column(sa.String(30), unique=True, comment="Login")
    fullname: Mapped[str | None]
    created: Mapped[datetime.datetime] = mapped_column(server_default=sa.func.now())
    orders: Mapped[list["Order"]] = relationship(back_populates="user", cascade="all, delete-orphan")

class Order(Base):
    __tablename__ = "orders"
    __table_args__ = (sa.CheckConstraint("total >= 0", name="positive"),)
    id: Mapped[int] = mapped_column(sa.BigInteger, sa.Identity(), primary_key=True)
    user_id: Mapped[int] = mapped_column(sa.ForeignKey("users.id", ondelete="CASCADE", onupdate="CASCADE"), index=True)
    total: Mapped[decimal.Decimal] = mapped_column(sa.Numeric(12, 2))
    status: Mapped[str] = mapped_column(sa.String(10), server_default="open")
    speed: Mapped[str] = mapped_column(sa.Enum("slow", "fast", name="speed"), server_default="slow")
    weight: Mapped[float | None]
    code: Mapped[uuid.UUID] = mapped_column(default=uuid.uuid4)
    details: Mapped[dict | None] = mapped_column(JSONB)
    user: Mapped[User] = relationship(back_populates="orders")
"""


class Models(ProjectTest):
    def setUp(self):
        super().setUp()
        (self.directory / "models.py").write_text(MODELS)

    def test_orm_and_reflection(self):
        specification = importlib.util.spec_from_file_location("models", self.directory / "models.py")
        models = importlib.util.module_from_spec(specification)
        specification.loader.exec_module(models)
        for driver in ["psycopg", "psycopg2"]:
            with self.subTest(driver):
                engine = sa.create_engine(f"postgresql+{driver}://")
                models.Base.metadata.create_all(engine)
                self.use(engine, models.User, models.Order)
                self.reflect(sa.inspect(engine))
                models.Base.metadata.drop_all(engine)
                self.assertEqual(sa.inspect(engine).get_table_names(), [])
                engine.dispose()

    def use(self, engine, User, Order):
        with orm.Session(engine) as session:
            orders = [Order(total=decimal.Decimal(total), speed="fast", weight=0.5, details={"gift": True}) for total in ["10.25", "4.75"]]
            session.add_all([User(name="sandy", orders=orders), User(name="patrick")])
            session.commit()
            totals = sa.select(User.name, sa.func.sum(Order.total)).outerjoin(Order).group_by(User.name).order_by(User.name)
            self.assertEqual(session.execute(totals).all(), [("patrick", None), ("sandy", decimal.Decimal("15.00"))])
            sandy = session.scalars(sa.select(User).where(User.name == "sandy").options(orm.selectinload(User.orders)).with_for_update()).one()
            self.assertIsInstance(sandy.created, datetime.datetime)
            self.assertEqual([(order.status, order.details) for order in sandy.orders], [("open", {"gift": True})] * 2)
            upsert = postgresql.insert(User).values(name="sandy", fullname="Sandy Cheeks")
            upsert = upsert.on_conflict_do_update(index_elements=["name"], set_={"fullname": upsert.excluded.fullname})
            self.assertEqual(session.scalar(upsert.returning(User.id)), sandy.id)
            streamed = session.scalars(sa.select(User.name).order_by(User.name).execution_options(yield_per=1))
            self.assertEqual(list(streamed), ["patrick", "sandy"])
            session.delete(sandy)
            session.commit()
            self.assertEqual(session.scalar(sa.select(sa.func.count()).select_from(Order)), 0)

    def reflect(self, inspector):
        self.assertEqual(sorted(inspector.get_table_names()), ["orders", "users"])
        columns = [(column["name"], str(column["type"]), column["nullable"], column["default"]) for column in inspector.get_columns("users")]
        expected = [
            ("id", "INTEGER", False, "nextval('users_id_seq'::regclass)"),
            ("name", "VARCHAR(30)", False, None),
            ("fullname", "VARCHAR", True, None),
            ("created", "TIMESTAMP", False, "now()"),
        ]
        self.assertEqual(columns, expected)
        self.assertEqual(inspector.get_columns("orders")[0]["identity"]["start"], 1)
        self.assertEqual([(enum["name"], enum["labels"]) for enum in inspector.get_enums()], [("speed", ["slow", "fast"])])
        [key] = inspector.get_foreign_keys("orders")
        self.assertEqual((key["referred_table"], key["options"]), ("users", {"onupdate": "CASCADE", "ondelete": "CASCADE"}))
        self.assertEqual([index["column_names"] for index in inspector.get_indexes("orders")], [["user_id"]])
        self.assertEqual([unique["name"] for unique in inspector.get_unique_constraints("users")], ["users_name_key"])
        self.assertEqual([check["sqltext"] for check in inspector.get_check_constraints("orders")], ["total >= 0::numeric"])
        self.assertEqual(inspector.get_table_comment("users"), {"text": "People"})

    def test_alembic_autogenerate(self):
        def alembic(*arguments):
            return self.python("-m", "alembic", *arguments)

        alembic("init", "migrations")
        self.edit("alembic.ini", "driver://user:pass@localhost/dbname", "postgresql+psycopg://")
        self.edit("migrations/env.py", "target_metadata = None", "from models import Base\ntarget_metadata = Base.metadata")
        self.edit("migrations/env.py", "connection=connection,", "connection=connection, compare_server_default=True,")
        for changes in [
            [],
            [
                ("sa.String(30)", "sa.String(60)"),
                ("fullname: Mapped[str | None]", "fullname: Mapped[str]"),
                ("weight: Mapped[float | None]", "shipped: Mapped[datetime.date | None] = mapped_column(index=True)"),
                ('server_default="open"', 'server_default="new"'),
            ],
        ]:
            for old, new in changes:
                self.edit("models.py", old, new)
            alembic("revision", "--autogenerate")
            alembic("upgrade", "head")
            self.assertIn("No new upgrade operations detected", alembic("check"))
        alembic("downgrade", "base")
        engine = sa.create_engine("postgresql+psycopg://")
        self.assertEqual(sa.inspect(engine).get_table_names(), ["alembic_version"])
        sa.Table("alembic_version", sa.MetaData(), autoload_with=engine).drop(engine)
        # As with PostgreSQL, a generated downgrade leaves the type.
        postgresql.ENUM(name="speed").drop(engine, checkfirst=False)
        engine.dispose()
